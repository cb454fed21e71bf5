/** Does one thing to each argument, also after one failed; failures are told at the end. */

import { errorMessage } from "../../lib/errors.ts";
import { type Cli, warn } from "../cli.ts";
import { serviceHint } from "../suggestions.ts";

/** Answers the exit code: 1 when one failed. */
export async function forEach(
  cli: Cli,
  items: readonly string[],
  work: (item: string) => Promise<void>,
): Promise<number> {
  let code = 0;
  for (const item of items) {
    try {
      await work(item);
    } catch (error) {
      const message = errorMessage(error);
      warn(cli, `${message}${await serviceHint(cli, message)}`);
      code = 1;
    }
  }
  return code;
}
