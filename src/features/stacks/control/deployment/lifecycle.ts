/** Begins the deployment of a stack together with its revision, and records the end of its writes. */

import { after, type InstantMs } from "../../../../lib/clock.ts";
import { failure } from "../../../../lib/errors.ts";
import { runToCompletion } from "../../../../lib/steps.ts";
import { checkRow, insertRow, removeRow, updateRow } from "../../../../store/actions.ts";
import type { ActionGroup, View } from "../../../../store/types.ts";
import { retentionSeconds } from "../../../history/model/limits.ts";
import {
  type AtomicPlan,
  type Deployment,
  getOutcome,
  getPhase,
  isAtomic,
  isWriting,
  listRemovals,
  type Member,
  type RevisionOutcome,
  summariesMax,
  summarizedServicesMax,
  toDeploymentId,
} from "../../model/deployment.ts";
import {
  revisionsMax,
  type StackRevision,
  stackFileBytesMax,
  stackRevisionBytesMax,
} from "../../model/revision.ts";
import type { RevisionSource } from "../../model/revision-source.ts";
import { toRollout } from "../../model/rollout.ts";
import { findStackService } from "../deployment-steps.ts";
import { describePreviousRevision } from "../earlier-releases/outcomes.ts";
import type { RehearsedStep } from "../rehearsal.ts";
import { archiveSpec, findRevisionId, measureJson, requireImages } from "../service-revisions.ts";
import { listStackRevisions, wasEdited } from "../stack-revisions.ts";
import { isUndoneBy } from "./aftermath.ts";
import { isRollingOut } from "./judge.ts";
import { findNextRevision, judgeMembers, toJudgeContext } from "./members.ts";
import {
  type DeploymentChanges,
  endWith,
  enterPhase,
  findLatestDeployment,
  findStoredDeployment,
  listSummaries,
  readDeployment,
  recordsDeployments,
  saveDeployment,
} from "./records.ts";
import { endEarly } from "./updates.ts";

export interface DeploymentPlan {
  readonly atomic: AtomicPlan | null;
  readonly lateRemovals?: readonly string[];
  /** The names of the members. */
  readonly members: readonly string[];
}

type Source = RevisionSource &
  Partial<Pick<StackRevision, "isAbort" | "isImageUpdate" | "services" | "file" | "origin">>;

/** A service that was already failing does not count against a deployment of other services. */
export function selectMembers(
  view: View,
  stack: string,
  rehearsed: readonly RehearsedStep[],
  now: InstantMs,
): readonly string[] {
  const latest = findLatestDeployment(view, stack, now);
  const isRepeated =
    latest !== undefined &&
    ((isAtomic(latest) && latest.failure !== null) ||
      // The services that it inherits are removed only when their successors work.
      (latest.result === null && listRemovals(latest).length > 0) ||
      rehearsed.every(({ action }) => action === "none"));
  const unfinished = new Set(
    isRepeated ? latest.members.flatMap((one) => (one.outcome === "deployed" ? [] : one.name)) : [],
  );
  return rehearsed.flatMap(({ step: { kind, name }, action, group }) => {
    const service = findStackService(view, stack, name);
    const isUnchanged = service !== undefined && action === "none" && group.length === 0;
    const isMember = !isUnchanged || unfinished.has(name) || isRollingOut(view, service);
    return kind === "service" && isMember ? name : [];
  });
}

/**
 * Returns the actions that begin revision `number`. They fail if another deployment has taken that
 * number, so two deployments cannot both proceed from the same plan.
 */
export function beginStackRevision(
  view: View,
  stack: string,
  number: number,
  source: Source,
  { atomic, lateRemovals = [], members }: DeploymentPlan,
  now: InstantMs,
): ActionGroup {
  const revisions = listStackRevisions(view, stack);
  const latest = revisions.at(-1);
  if (latest !== undefined && latest.number >= number) {
    throw failure("conflict", `another deployment of stack ${stack} has begun; try again`);
  }
  const subject = { kind: "stack", id: stack } as const;
  const isRollback = source.rollbackTo !== null || source.isAbort === true;
  const deployment: Omit<Deployment, "meta"> = {
    id: toDeploymentId(subject, number),
    subject,
    number,
    startIndex: view.index,
    isRollback,
    atomic,
    ...(lateRemovals.length > 0 && { lateRemovals }),
    members: members.map((name) => ({ name, revisionId: null, outcome: null })),
    phases: [{ name: atomic && isRollback ? "restoring" : "writing", startedAt: now }],
    hold: null,
    failure: null,
    result: null,
  };
  const { group = [], standing = null } = latest
    ? endPrevious(view, latest, isUndoneBy(latest, source), now)
    : {};
  const target = revisions.find((one) => one.number === source.rollbackTo);
  const inherited = (target ?? latest)?.origin;
  // The revision that a rollback has selected must not give up its images meanwhile.
  const restored = source.isAbort ? undefined : target;
  if (restored) requireImages(restored, "stack", stack);
  // A client without Git knows only its files.
  const origin = (source.origin ?? inherited) && { files: [], ...inherited, ...source.origin };
  const isRecorded = recordsDeployments(view);
  const rollout = isRecorded ? undefined : toRollout(deployment);
  return [
    ...(restored ? [checkRow("stackRevisions", restored)] : []),
    ...group,
    insertRow("stackRevisions", {
      services: null,
      file: null,
      ...source,
      ...(origin && { origin }),
      ...(rollout && { rollout }),
      id: `${stack}/${number}`,
      stack,
      number,
      state: "incomplete",
      otherServices: [],
      previousOutcome: standing,
      ...(!isRecorded && describePreviousRevision(view, revisions, now)),
    }),
    ...(isRecorded ? [insertRow("deployments", deployment)] : []),
    ...revisions.slice(0, 1 - revisionsMax).flatMap((row) => summarize(view, row)),
    ...removeOldSummaries(view, stack, now),
  ];
}

/** The write also makes the leader's next one for that deployment fail. */
function endPrevious(
  view: View,
  revision: StackRevision,
  isUndone: boolean,
  now: InstantMs,
): { readonly group: ActionGroup; readonly standing: RevisionOutcome } {
  const deployment = readDeployment(view, revision, now);
  if (deployment.result !== null) {
    const standing = judgeStanding(view, revision, now);
    const isStored = findStoredDeployment(view, revision) !== undefined;
    const isDue = !isStored && recordsDeployments(view);
    return { group: isDue ? saveDeployment(view, deployment, {}) : [], standing };
  }
  const judged = isWriting(deployment)
    ? null
    : runToCompletion(judgeMembers(toJudgeContext(view, deployment, now), deployment));
  const changes = endEarly(view, deployment, judged, isUndone, now);
  // Nothing speaks against a version whose tasks are still starting, so a rollback may return to it.
  const isRolledOut =
    !isAtomic(deployment) &&
    changes.result.outcome === "superseded" &&
    judged?.every(({ verdict }) => /^(deployed|watched|starting)$/.test(verdict.state));
  const standing = isRolledOut ? "deployed" : changes.result.outcome;
  return { group: saveDeployment(view, deployment, changes), standing };
}

/** Returns how the latest revision stands as the target of a rollback, which its result alone does not say. */
export function judgeStanding(
  view: View,
  revision: StackRevision,
  now: InstantMs,
): RevisionOutcome {
  const deployment = readDeployment(view, revision, now);
  const outcome = getOutcome(deployment);
  if (outcome !== "deployed") return hasRecovered(view, revision, now) ? "deployed" : outcome;
  const isLeft = ({ revisionId }: Member) => {
    const own = view.table("serviceRevisions").get(revisionId ?? "");
    return own !== undefined && findNextRevision(view, own)?.previousOutcome === "rolled back";
  };
  return deployment.members.some(isLeft) ? "partly rolled back" : outcome;
}

/** Returns true if the deployment of the latest revision has failed, but all of its members work now. */
export function hasRecovered(view: View, revision: StackRevision, now: InstantMs): boolean {
  const deployment = readDeployment(view, revision, now);
  if (deployment.result?.outcome !== "failed" || revision.state !== "written") return false;
  if (deployment.members.length === 0 || wasEdited(view, revision)) return false;
  const context = { ...toJudgeContext(view, deployment, now), startedAt: now };
  return runToCompletion(judgeMembers(context, deployment)).every(
    ({ service, verdict }) => verdict.state === "deployed" && !service?.failingRoutes?.length,
  );
}

/** Replaces a revision with a summary in the row of its deployment. */
function summarize(view: View, revision: StackRevision): ActionGroup {
  const { user, identity, message, rollbackTo } = revision;
  const stored = findStoredDeployment(view, revision);
  const removal = removeRow("stackRevisions", revision);
  if (stored === undefined) return [removal];
  const services = (revision.services ?? []).map(({ name, task }) => ({
    name,
    image: task.container.image,
  }));
  const summary = { user, ...(identity && { identity }), message, rollbackTo, services };
  // The retention of backups does not keep the snapshots of a removed revision.
  const atomic = stored.atomic && { ...stored.atomic, defined: [], handovers: [], backups: [] };
  return [removal, updateRow("deployments", stored, { summary, atomic })];
}

function removeOldSummaries(view: View, stack: string, now: InstantMs): ActionGroup {
  let serviceCount = 0;
  return listSummaries(view, stack)
    .toReversed()
    .filter(({ summary, phases }, index) => {
      serviceCount += summary.services.length;
      const isOld = after(phases[0].startedAt, retentionSeconds * 1_000) < now;
      return isOld || index + 1 >= summariesMax || serviceCount > summarizedServicesMax;
    })
    .map((row) => removeRow("deployments", row));
}

/** Returns the actions that end the writes of a revision. `written` is null if a write failed. */
export function finishStackRevision(
  view: View,
  stack: string,
  number: number,
  written: { readonly names: ReadonlySet<string>; readonly file: string | null } | null,
  now: InstantMs,
): { readonly group: ActionGroup; readonly isRestorable: boolean } {
  const row = view.table("stackRevisions").get(`${stack}/${number}`);
  if (row === undefined) return { group: [], isRestorable: false };
  const deployment = readDeployment(view, row, now);
  const save = (changes: DeploymentChanges, revision?: Partial<StackRevision>) =>
    deployment.result === null
      ? saveDeployment(view, deployment, changes, revision)
      : [revision ? updateRow("stackRevisions", row, revision) : []].flat();
  const refusal = { failure: { message: "one of its writes was refused" } };
  if (written === null && deployment.atomic !== null) {
    const isDue = getPhase(deployment).name === "writing";
    const group = isDue ? save({ ...enterPhase(deployment, "failing", now), ...refusal }) : [];
    return { group, isRestorable: false };
  }
  // The leader has given up waiting for these writes, and has recorded them.
  if (row.state !== "incomplete") return { group: [], isRestorable: row.services !== null };
  if (written === null) {
    const group = save({ ...endWith(view, "failed", now), ...refusal }, { state: "failed" });
    return { group, isRestorable: false };
  }
  const specs = [...view.table("services").by("stack", stack)]
    .filter(({ id }) => !listRemovals(deployment).includes(id))
    .map(({ spec }) => spec);
  // An abort writes only what it undoes, but its revision stands for the whole one that it restores.
  const restored = row.isAbort && view.table("stackRevisions").get(`${stack}/${row.rollbackTo}`);
  const restoredNames = (restored?.services ?? []).map(({ name }) => name);
  const names = new Set([...written.names, ...restoredNames]);
  const services = specs
    .filter(({ name }) => names.has(name))
    .map((spec) => archiveSpec(view, spec))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const isRestorable = measureJson(services) <= stackRevisionBytesMax;
  const revision = {
    state: "written",
    services: isRestorable ? services : null,
    otherServices: specs.map(({ name }) => name).filter((name) => !names.has(name)),
    file: measureJson(written.file) <= stackFileBytesMax ? written.file : null,
  } as const;
  const members = deployment.members.map((member) => ({
    ...member,
    revisionId: findRevisionId(view, stack, member.name),
  }));
  const next = isAtomic(deployment) ? "images" : "update";
  const phase = isWriting(deployment) && enterPhase(deployment, next, now);
  return { group: save({ ...phase, members }, revision), isRestorable };
}
