/** Reads environment variable files in the same way as the Docker CLI's `--env-file`. */
import { isUtf8 } from "node:buffer";
import { failure } from "../lib/errors.ts";
import { readUserFile } from "./user-file.ts";

/** Returns the `NAME=VALUE` and `NAME` lines. Throws `invalid` if the file is unreadable or malformed. */
export function readEnvFile(path: string): string[] {
  const invalidFile = (problem: string) =>
    failure("invalid", `invalid env file (${path}): ${problem}`);
  const lines = readUserFile(path).toString("latin1").split("\n");
  return lines.flatMap((raw, index) => {
    const bytes = Buffer.from(raw, "latin1");
    if (!isUtf8(bytes) || bytes.includes(0)) {
      throw invalidFile(`invalid utf8 bytes at line ${index + 1}; save the file as UTF-8`);
    }
    // trimStart also removes a byte order mark.
    const line = bytes.toString("utf8").trimStart().replace(/\r$/, "");
    if (line === "" || line.startsWith("#")) return [];
    const [name = ""] = line.split("=", 1);
    if (name === "") throw invalidFile(`no variable name on line '${line}'`);
    if (/[ \t]/.test(name)) throw invalidFile(`variable '${name}' contains whitespaces`);
    return [line];
  });
}
