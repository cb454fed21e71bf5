/** Runs an operation on each argument, reporting failures and continuing with the next argument. */

import { errorMessage } from "../lib/errors.ts";
import { type Cli, warn } from "./cli.ts";
import { errorHint } from "./suggestions.ts";

/** Returns exit code 1 if any operation failed, and 0 otherwise. */
export async function forEach(
  cli: Cli,
  items: readonly string[],
  operation: (item: string) => Promise<void>,
): Promise<number> {
  let code = 0;
  for (const item of items) {
    try {
      await operation(item);
    } catch (error) {
      const message = errorMessage(error);
      warn(cli, `${message}${await errorHint(cli, error)}`);
      code = 1;
    }
  }
  return code;
}
