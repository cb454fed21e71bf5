/** Explains an error that is caused by the loss of the managers' quorum. */

import { classifyApiError } from "../model/api-text.ts";
import type { Cli } from "./cli.ts";
import { escapeLine } from "./output/escape.ts";

interface RecoveryJson {
  readonly OtherManagers: readonly { readonly Hostname: string; readonly Answers: boolean }[];
}

/** Returns a hint that names the silent managers, or an empty string for any other error. */
export async function quorumHint(cli: Cli, message: string): Promise<string> {
  if (classifyApiError(message) !== "no-leader") return "";
  const recovery = await cli
    .engine()
    .unversionedJson<RecoveryJson>("GET", "/shoal/v1/swarm/recovery")
    .catch(() => null);
  const silent = (recovery?.OtherManagers ?? []).filter(({ Answers }) => !Answers);
  const names = silent.map(({ Hostname }) => escapeLine(Hostname)).join(", ");
  const cause = silent.length === 0 ? "" : `These managers do not respond: ${names}. `;
  return `\n\n${cause}Running tasks continue, but nothing can be changed. Start the managers again, or run 'shoal swarm recover' if they are lost.`;
}
