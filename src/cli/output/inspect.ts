/**
 * Prints the output of `inspect`, either as indented JSON or with a template applied to each
 * object.
 */
import { errorMessage, ShoalError } from "../../lib/errors.ts";
import { type Cli, warn } from "../cli.ts";
import { goJson, parseTemplate } from "./template.ts";

/**
 * Fetches each reference with `get` and prints the objects that were found, followed by any errors.
 * Returns exit code 1 if a lookup failed.
 */
export async function inspectAll(
  cli: Cli,
  references: readonly string[],
  format: string | null,
  get: (reference: string) => Promise<unknown>,
): Promise<number> {
  const template =
    format === null || format === "" || format === "json"
      ? null
      : parseTemplate(format.replaceAll("\\n", "\n").replaceAll("\\t", "\t"));
  const found: unknown[] = [];
  const errors: string[] = [];
  for (const reference of references) {
    try {
      found.push(await get(reference));
    } catch (error) {
      // Like Docker, continue with the other references, unless the daemon is unreachable.
      errors.push(errorMessage(error));
      if (!(error instanceof ShoalError) || error.code === "unavailable") break;
    }
  }
  if (template !== null) for (const value of found) cli.out.write(`${template(value)}\n`);
  else if (format === "json") cli.out.write(`${goJson(found)}\n`);
  else cli.out.write(`${indentedJson(found)}\n`);
  for (const error of errors) warn(cli, error);
  return errors.length > 0 ? 1 : 0;
}

/** Formats JSON like Go's json.Indent with four spaces. */
function indentedJson(value: unknown): string {
  return JSON.stringify(value, null, 4);
}
