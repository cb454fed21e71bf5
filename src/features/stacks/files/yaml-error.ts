/** The error for a file that is not valid YAML, in Docker's format. */
import { ShoalError } from "../../../lib/errors.ts";

export class YamlError extends ShoalError {
  readonly line: number;
  constructor(line: number, problem: string) {
    super("invalid", `yaml: line ${line}: ${problem}`);
    this.line = line;
  }
}
