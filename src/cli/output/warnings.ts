/** Prints the warnings of a response. */
import { type Cli, warn } from "../cli.ts";
import { escapeLine } from "./escape.ts";

/** The response of a route that has no body unless it warns. */
export type WarningsJson = { readonly Warnings?: readonly string[] } | null;

export function printWarnings(cli: Cli, response: WarningsJson): void {
  for (const text of response?.Warnings ?? []) warn(cli, escapeLine(`WARNING: ${text}`));
}
