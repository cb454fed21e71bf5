/** Reads and writes the rows of deployments. */

import { assert } from "../../../../lib/assert.ts";
import type { InstantMs } from "../../../../lib/clock.ts";
import { managersHaveLevel } from "../../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../../model/feature-level.ts";
import { checkRow, insertRow, updateRow } from "../../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../../store/types.ts";
import {
  type Backup,
  type Deployment,
  type FinalOutcome,
  type PhaseName,
  type Result,
  toDeploymentId,
} from "../../model/deployment.ts";
import type { StackRevision } from "../../model/revision.ts";
import { toRollout } from "../../model/rollout.ts";
import { deriveDeployment } from "../earlier-releases/deployments.ts";
import { listStackRevisions } from "../stack-revisions.ts";

export type DeploymentChanges = Partial<Omit<Deployment, "id" | "meta">>;
export type Summarized = Deployment & Required<Pick<Deployment, "summary">>;
export type Ending = DeploymentChanges & { readonly result: Result; readonly hold: null };

/** Returns false while a manager of an earlier release could become the leader. */
export function recordsDeployments(view: View): boolean {
  return managersHaveLevel(view, featureLevels.safeEdits);
}

/** Returns the deployments of a stack whose revisions were removed, oldest first. */
export function listSummaries(view: View, stack: string): readonly Summarized[] {
  return [...view.table("deployments").by("subject", `stack/${stack}`)]
    .filter((row): row is Summarized => row.summary !== undefined)
    .sort((a, b) => a.number - b.number);
}

/** Returns the row of a revision, which it lacks if an earlier release has written it. */
export function findStoredDeployment(
  view: View,
  { stack, number }: Pick<StackRevision, "stack" | "number">,
): Deployment | undefined {
  return view.table("deployments").get(toDeploymentId({ kind: "stack", id: stack }, number));
}

export function readDeployment(view: View, revision: StackRevision, now: InstantMs): Deployment {
  return findStoredDeployment(view, revision) ?? deriveDeployment(view, revision, now);
}

export function findLatestDeployment(
  view: View,
  stack: string,
  now: InstantMs,
): Deployment | undefined {
  const revision = listStackRevisions(view, stack).at(-1);
  return revision && readDeployment(view, revision, now);
}

export function listBackups(view: View, revision: StackRevision): readonly Backup[] {
  return (findStoredDeployment(view, revision)?.atomic ?? revision.rollout)?.backups ?? [];
}

/** Returns the actions that change a deployment, and with it the revision of its stack. */
export function saveDeployment(
  view: View,
  deployment: Deployment,
  changes: DeploymentChanges,
  revisionChanges?: Partial<StackRevision>,
): ActionGroup {
  const { id, subject, number } = deployment;
  const isStored = view.table("deployments").get(id) !== undefined;
  assert(!isStored || deployment.result === null, `deployment ${id} has no result yet`);
  const revision = view.table("stackRevisions").get(`${subject.id}/${number}`);
  const { meta: _, ...row } = { ...deployment, ...changes };
  const revisionWrite =
    revision && revisionChanges && updateRow("stackRevisions", revision, revisionChanges);
  if (isStored) return [updateRow("deployments", deployment, changes), revisionWrite ?? []].flat();
  assert(revision !== undefined, `deployment ${id} has a revision`);
  if (recordsDeployments(view)) {
    return [insertRow("deployments", row), revisionWrite ?? checkRow("stackRevisions", revision)];
  }
  const rollout = toRollout({ ...deployment, ...changes });
  if (rollout === undefined) return revisionWrite ? [revisionWrite] : [];
  return [updateRow("stackRevisions", revision, { ...revisionChanges, rollout })];
}

/** Returns an action that fails its group if the deployment of the revision has changed. */
export function checkDeployment(view: View, revision: StackRevision): Action {
  const stored = findStoredDeployment(view, revision);
  return stored ? checkRow("deployments", stored) : checkRow("stackRevisions", revision);
}

export function enterPhase(
  { phases }: Deployment,
  name: PhaseName,
  now: InstantMs,
): Pick<Deployment, "phases" | "hold"> {
  return { phases: [...phases, { name, startedAt: now }], hold: null };
}

export function endWith(view: View, outcome: FinalOutcome, now: InstantMs): Ending {
  return { result: { outcome, endedAt: now, index: view.index }, hold: null };
}
