/** Finds the losses of a whole stack: another project replaces it, or it is about to expire. */

import type { InstantMs } from "../../../../lib/clock.ts";
import { isDeepEqual } from "../../../../lib/deep-equal.ts";
import type { View } from "../../../../store/types.ts";
import type { LifetimePlan } from "../../../expiry/control/deployments.ts";
import { hasServices } from "../../../expiry/control/lookup.ts";
import type { LossJson } from "../../model/loss.ts";
import type { Origin, Repository } from "../../model/origin.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { createLoss } from "./change.ts";

/** The number of variables that a loss names. */
const namedVariablesMax = 10;

export function findOriginChanges(view: View, stack: string, origin: Origin): readonly LossJson[] {
  const latest = listStackRevisions(view, stack).at(-1);
  if (latest?.origin === undefined || !hasServices(view, stack)) return [];
  return [
    ...findOtherFiles(view, stack, latest.number, latest.origin, origin),
    ...findBlankVariables(latest.number, latest.origin, origin),
  ];
}

/** A forgotten `.env` file would leave passwords empty. */
function findBlankVariables(number: number, before: Origin, origin: Origin): readonly LossJson[] {
  const wasSet = new Set(before.variables?.set);
  const names = origin.variables?.unset.filter((name) => wasSet.has(name)) ?? [];
  if (names.length === 0) return [];
  const more = names.length - namedVariablesMax;
  const list = names.slice(0, namedVariablesMax).join(", ") + (more > 0 ? ` and ${more} more` : "");
  const subject = names.length === 1 ? `the variable ${list} has` : `the variables ${list} have`;
  const message = `${subject} no value, so the services get a blank in place of the one that revision ${number} had`;
  const remedy = "set the value in the .env file or in the environment";
  return [createLoss("origin", null, names.join(), message, remedy)];
}

function findOtherFiles(
  view: View,
  stack: string,
  number: number,
  { files, repository }: Origin,
  origin: Origin,
): readonly LossJson[] {
  const report = (before: string, after: string, remedy: string) => [
    createLoss(
      "origin",
      null,
      `${before}:${after}`,
      `revision ${number} of stack ${stack} was deployed from ${before}, but this deployment comes from ${after}`,
      remedy,
    ),
  ];
  if (repository && origin.repository && !isSameProject(repository, origin.repository)) {
    return report(
      describeRepository(repository),
      describeRepository(origin.repository),
      `if this is another project, it would replace that one and take its data, so give it a name of its own with "shoal stack deploy NAME"`,
    );
  }
  // The deployment that brings a forgotten file back must not be held up.
  const isRepair =
    files.length < origin.files.length &&
    files.every((file) => origin.files.includes(file)) &&
    listStackRevisions(view, stack).some((one) => isDeepEqual(one.origin?.files, origin.files));
  if (isRepair || isDeepEqual(files, origin.files)) return [];
  const flag = origin.repository === undefined && repository === undefined ? "" : "--file ";
  const list = files.map((file) => `${flag}${file}`).join(" ");
  return report(
    files.join(" and "),
    origin.files.join(" and "),
    flag === ""
      ? "to use the earlier files instead, name them again, in that order"
      : `to use the earlier files instead, run "shoal stack deploy ${list} ${stack}" in the project's folder`,
  );
}

/** A fork has its original among its remotes. */
function isSameProject(a: Repository, b: Repository): boolean {
  if (a.folder !== null && b.folder !== null && a.folder !== b.folder) return false;
  if (a.remotes.length === 0 && b.remotes.length === 0) return true;
  return a.remotes.some((remote) => b.remotes.includes(remote));
}

function describeRepository({ remotes: [remote], folder }: Repository): string {
  if (folder === null) return "a folder outside Git";
  const repository = remote ? `the Git repository ${remote}` : "a Git repository without a remote";
  return folder === "" ? repository : `${folder} of ${repository}`;
}

/** Only the deployment that chooses the short period is asked about it. */
export function findEarlyExpiry(
  view: View,
  stack: string,
  { expiresAt, isChange }: LifetimePlan,
  now: InstantMs,
): readonly LossJson[] {
  if (expiresAt === null || (!isChange && hasServices(view, stack))) return [];
  const minutes = Math.round((expiresAt - now) / 60_000);
  if (minutes >= 60) return [];
  const message = `stack ${stack} expires in ${minutes} ${minutes === 1 ? "minute" : "minutes"}, and is then removed with its volumes`;
  const remedy =
    'in --expires, m means minutes; write months as days, such as "--expires 180d" for six months';
  return [createLoss("expiry", null, stack, message, remedy)];
}
