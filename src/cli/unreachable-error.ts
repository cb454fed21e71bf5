/** The error for an endpoint at which no daemon answers. */
import { ShoalError } from "../lib/errors.ts";

export class UnreachableError extends ShoalError {
  /** The endpoint's URL. */
  readonly host: string;
  constructor(host: string, message: string, cause?: unknown) {
    super("unavailable", message, cause);
    this.host = host;
  }
}
