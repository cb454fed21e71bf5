/** Selects what the rollback of a stack, or the abort of its deployment, restores. */

import { command, getText, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { isRolledBack } from "../../../manager/common/dependencies.ts";
import { findRemovedFile } from "../../../manager/common/file-names.ts";
import { findMissingImage } from "../../../manager/common/image-shortages.ts";
import { withUpdatedSecrets } from "../../../manager/common/updated-files.ts";
import { isOnTrial, lacksRollbackTarget } from "../../../manager/control/rollback-target.ts";
import { sortByDependencies } from "../../../model/depends-on.ts";
import type { Service } from "../../../model/service.ts";
import { isEquivalentSpec, withScale } from "../../../model/spec-comparison.ts";
import type { View } from "../../../store/types.ts";
import {
  type ArchivedSpec,
  getWrittenMeta,
  type ServiceRevision,
  type StackRevision,
} from "../model/revision.ts";
import type { SnapshotJson } from "../model/stack-plan.ts";
import { judgeStanding } from "./deployment/lifecycle.ts";
import { listBackups, listSummaries, readDeployment } from "./deployment/records.ts";
import { type DeploymentStep, findStackService } from "./deployment-steps.ts";
import { listServingRemovals } from "./late-removals.ts";
import {
  adviseRestorable,
  archiveSpec,
  judgeVersion,
  listServiceRevisions,
  matchesRevision,
  readArchivedSpec,
  requireImages,
  requireRevision,
} from "./service-revisions.ts";
import { isEdit, listStackRevisions, wasEdited } from "./stack-revisions.ts";

export interface StackRollback {
  /** It is null if an abort returns to services that no revision of the stack has recorded. */
  readonly target: StackRevision | null;
  readonly steps: readonly DeploymentStep[];
  readonly warnings: readonly string[];
  /** True if no revision has succeeded, so that an abort restores one that has not worked either. */
  readonly isPartial?: true;
}

interface History {
  readonly revisions: readonly StackRevision[];
  readonly getOutcome: (revision: StackRevision) => string;
  /** The restorable revisions that succeeded and that no rollback has left, newest first. */
  readonly succeeded: readonly StackRevision[];
}

const recordingNotice = say`only ${command("stack deploy")} and the dashboard record the revisions of a stack`;

/** Without `number`, it selects the last revision that succeeded. It removes only services that a later revision added. */
export function planStackRollback(
  view: View,
  stack: string,
  number: number | null,
  now: InstantMs,
): StackRollback {
  const history = readHistory(view, stack, now);
  const { revisions, getOutcome } = history;
  if (listSummaries(view, stack).some((summary) => summary.number === number)) {
    throw failure(
      "not-found",
      say`cannot roll stack ${stack} back to revision ${String(number)}: it is too old to restore; ${adviseRestorable("stack", stack, findRestorable(view, history))}`,
    );
  }
  const target =
    number === null
      ? findLastSuccess(view, stack, history)
      : requireRevision(revisions, number, `stack ${stack}`);
  if (target.services === null) {
    const reason = target.state === "written" ? "it was too large to store" : "it did not finish";
    throw failure(
      "failed-precondition",
      `cannot roll back stack ${stack} to revision ${target.number}: ${reason}; choose another revision`,
    );
  }
  requireImages(target, "stack", stack, () => findRestorable(view, history));
  const kept = new Set([...target.services.map(({ name }) => name), ...target.otherServices]);
  const later = revisions.filter((revision) => revision.number > target.number);
  const added = listDeployedServices(view, stack, later).filter(({ spec }) => !kept.has(spec.name));
  const outcome = getOutcome(target);
  return {
    target,
    steps: [
      ...added.map(toRemoval),
      ...sortByDependencies(target.services).map((spec) =>
        toRestoration(view, spec, target.number),
      ),
    ],
    warnings:
      outcome === "deployed" ? [] : [`the outcome of revision ${target.number} is "${outcome}"`],
  };
}

/**
 * Undoes the deployments since the last one that succeeded. Unlike a rollback, it keeps the changes
 * that users made to single services before or between these deployments.
 */
export function planStackAbort(view: View, stack: string, now: InstantMs): StackRollback {
  const { revisions, succeeded, getOutcome } = readHistory(view, stack, now);
  const refuse = (reason: Message) => new AbortRefusal(stack, reason);
  const latest = revisions.at(-1);
  if (latest === undefined || getOutcome(latest) === "deployed") {
    throw refuse(describeNoDeployment(view, stack, latest, succeeded.length > 1));
  }
  if (latest.rollbackTo !== null || latest.isAbort === true) {
    throw refuse(
      `revision ${latest.number} is itself a rollback, and is ${getOutcome(latest)}; to replace it, deploy a file that works`,
    );
  }
  if (latest.isImageUpdate) {
    const previous = revisions.at(-2) ?? null;
    return { target: previous, steps: undoImageUpdate(view, latest, now), warnings: [] };
  }
  const target = succeeded[0] ?? null;
  const steps = undoRevisions(view, stack, revisions, target, now);
  // After a rollback across a rename that has not succeeded, the revision that it rejected still serves.
  const serving = revisions.findLast((one) => one.services && getOutcome(one) === "deployed");
  if (serving && serving !== target && listServingRemovals(view, stack, steps ?? []).length > 0) {
    const kept = undoRevisions(view, stack, revisions, serving, now);
    if (kept !== null) return { target: serving, steps: kept, warnings: [] };
  }
  if (steps !== null) return { target, steps, warnings: [] };
  // No revision has succeeded, and the first one created the stack. Parts of it may still run,
  // unless it was atomic.
  const earlier = revisions.slice(0, -1).filter((one) => !readDeployment(view, one, now).atomic);
  const hasStarted = (archived: ArchivedSpec) => {
    const service = findStackService(view, stack, archived.name);
    if (service === undefined) return true;
    // An update keeps no previous spec if it replaces a version that has never started.
    const wasSkipped =
      service.previousSpec === null &&
      !isRolledBack(service) &&
      !matchesRevision(view, service, archived);
    return !wasSkipped && !lacksRollbackTarget(view, service);
  };
  const ended =
    earlier.findLast((revision) => getOutcome(revision) !== "superseded") ??
    (earlier[0]?.services?.every(hasStarted) ? earlier[0] : undefined);
  const partialSteps = ended && undoRevisions(view, stack, revisions, ended, now);
  if (partialSteps) return { target: null, steps: partialSteps, warnings: [], isPartial: true };
  const canarySteps = [...view.table("services").by("stack", stack)].flatMap((service) => {
    const stable = findStableSpec(view, service);
    return stable === null ? [] : toRestoration(view, withScale(stable, service.spec), null);
  });
  if (canarySteps.length > 0) return { target: latest, steps: canarySteps, warnings: [] };
  throw neverRan(stack);
}

/**
 * Lists the specs that the stack runs, and those that an abort or a rollback without a number
 * restores, now or after the current deployment has ended.
 */
export function listFallbackSpecs(
  view: View,
  stack: string,
  now: InstantMs,
): readonly ArchivedSpec[] {
  const { revisions, succeeded, getOutcome } = readHistory(view, stack, now);
  const [latest, good] = [revisions.at(-1), succeeded[0]];
  const specs = [
    latest,
    revisions.find(({ number }) => number === latest?.rollbackTo),
    revisions.findLast((one) => one.services !== null && getOutcome(one) === "deployed"),
    good,
    good && succeeded.find((one) => !hasSameServices(view, one, good)),
  ].flatMap((revision) => revision?.services ?? []);
  try {
    const { steps } = planStackAbort(view, stack, now);
    return [...specs, ...steps.flatMap((step) => (step.kind === "service" ? step.spec : []))];
  } catch (error) {
    // Nothing can be aborted.
    if (!(error instanceof ShoalError)) throw error;
    return specs;
  }
}

export class AbortRefusal extends ShoalError {
  /** It also says why the leader cannot undo a deployment, which no user has tried to abort. */
  readonly reason: string;
  constructor(stack: string, reason: Message) {
    super("failed-precondition", say`cannot abort the deployment of stack ${stack}: ${reason}`);
    this.reason = getText(reason);
  }
}

export function neverRan(stack: string): ShoalError {
  return new AbortRefusal(
    stack,
    say`no earlier version of the stack has run; deploy a corrected file, or run ${command("stack rm", stack)}`,
  );
}

/** Returns the oldest snapshot of each volume that a deployment after revision `number` has taken. */
export function listSnapshotsAfter(view: View, stack: string, number: number): SnapshotJson[] {
  const snapshots = new Map<string, SnapshotJson>();
  const later = listStackRevisions(view, stack).filter((revision) => revision.number > number);
  for (const revision of later) {
    const { number: Revision } = revision;
    for (const { volume: Volume, snapshotId: ID } of listBackups(view, revision)) {
      if (ID !== null && !snapshots.has(Volume)) snapshots.set(Volume, { Volume, ID, Revision });
    }
  }
  return [...snapshots.values()];
}

/** No user has asked for the revision, so its services keep their scale, and the others stay as they are. */
function undoImageUpdate(
  view: View,
  revision: StackRevision,
  now: InstantMs,
): readonly DeploymentStep[] {
  const since = getStartVersion(revision);
  const specs = (readDeployment(view, revision, now).atomic?.defined ?? []).flatMap((name) => {
    const service = findStackService(view, revision.stack, name);
    const earlier = service && (findSpecBefore(view, service, since, now) ?? service.previousSpec);
    return service && earlier ? withScale(archiveSpec(view, earlier), service.spec) : [];
  });
  return sortByDependencies(specs).map((spec) => toRestoration(view, spec, null));
}

/** Returns the steps that undo the revisions after `kept`, or null if no service would remain. */
function undoRevisions(
  view: View,
  stack: string,
  revisions: readonly StackRevision[],
  kept: StackRevision | null,
  now: InstantMs,
): readonly DeploymentStep[] | null {
  const undone = revisions.filter(({ number }) => number > (kept?.number ?? 0));
  const since = undone[0] === undefined ? 0 : getStartVersion(undone[0]);
  const specs = new Map((kept?.services ?? []).map((spec) => [spec.name, spec]));
  const added: Service[] = [];
  for (const service of listDeployedServices(view, stack, undone)) {
    const { name } = service.spec;
    const afterEdit = isCreatedAfter(service, since)
      ? null
      : findRevisionAfterEdit(view, service, undone, now);
    const earlier = findSpecBefore(
      view,
      service,
      afterEdit ? getStartVersion(afterEdit) : since,
      now,
    );
    const recorded = specs.get(name);
    if (earlier !== null) specs.set(name, withScale(earlier, recorded ?? service.spec));
    else if (recorded === undefined && isCreatedAfter(service, since)) added.push(service);
  }
  if (specs.size === 0) return null;
  // The services that the deployments did not define keep their current settings.
  const defined = new Set(undone.flatMap(({ services }) => services ?? []).map(({ name }) => name));
  const isUndone = ({ name }: ArchivedSpec) =>
    defined.has(name) ||
    undone.some(({ services }) => services === null) ||
    findStackService(view, stack, name) === undefined;
  const restored = sortByDependencies([...specs.values()].filter(isUndone));
  return [
    ...added.map(toRemoval),
    ...restored.map((one) => toRestoration(view, one, kept?.number ?? null)),
  ];
}

/** Returns the revision that follows the last successful edit of a service between `revisions`, or null. */
function findRevisionAfterEdit(
  view: View,
  service: Service,
  revisions: readonly StackRevision[],
  now: InstantMs,
): StackRevision | null {
  const history = listServiceRevisions(view, service.id);
  const edits = history.filter(({ spec }, index) => {
    const previous = history[index - 1];
    const outcome = history[index + 1]?.previousOutcome ?? judgeVersion(view, service, spec, now);
    return previous !== undefined && isEdit(previous.spec, spec) && outcome === "deployed";
  });
  const followsEdit = (revision: StackRevision, index: number) => {
    const previous = revisions[index - 1];
    // An incomplete revision has not recorded where its own writes end.
    if (previous === undefined || previous.state === "incomplete") return false;
    return edits
      .map((edit) => getWrittenMeta(edit).version)
      .some((at) => at > getWrittenMeta(previous).version && at < getStartVersion(revision));
  };
  return revisions.findLast(followsEdit) ?? null;
}

function getStartVersion(revision: StackRevision): number {
  return revision.meta.createdVersion ?? getWrittenMeta(revision).version;
}

/** Returns the spec of the tasks that run beside a service's canaries, or null if it has no canaries. */
function findStableSpec(view: View, service: Service): ArchivedSpec | null {
  const { canary } = service;
  return canary && isOnTrial(service) ? archiveSpec(view, canary.stableSpec) : null;
}

function readHistory(view: View, stack: string, now: InstantMs): History {
  const revisions = listStackRevisions(view, stack);
  const outcomes = revisions.map((revision, index) => {
    const next = revisions[index + 1];
    return next ? (next.previousOutcome ?? "superseded") : judgeStanding(view, revision, now);
  });
  const getOutcome = (revision: StackRevision) =>
    outcomes[revisions.indexOf(revision)] ?? "incomplete";
  const succeeded: StackRevision[] = [];
  let numberMax = Number.POSITIVE_INFINITY;
  for (const revision of revisions.toReversed()) {
    if (revision.number > numberMax) continue;
    // A rollback rejects all revisions since the one that it restores.
    numberMax = revision.rollbackTo ?? (revision.isAbort === true ? 0 : revision.number);
    if (revision.services !== null && getOutcome(revision) === "deployed") succeeded.push(revision);
  }
  return { revisions, getOutcome, succeeded };
}

function findLastSuccess(view: View, stack: string, history: History): StackRevision {
  const { revisions, succeeded, getOutcome } = history;
  const latest = revisions.at(-1);
  // A stack that runs its latest revision leaves that revision, and the earlier ones that equal it.
  const isLeft = latest !== undefined && latest === succeeded[0] && !wasEdited(view, latest);
  const target = succeeded.find((revision) => !isLeft || !hasSameServices(view, revision, latest));
  if (target !== undefined) return target;
  const others = revisions.filter((revision) => revision !== latest && revision.services !== null);
  const explainSkip = (revision: StackRevision) => {
    if (succeeded.includes(revision)) return "deployed, but the same as the current revision";
    const outcome = getOutcome(revision);
    return outcome === "deployed" ? "deployed, but undone by a later rollback" : outcome;
  };
  const listed = others.map((revision) => `${revision.number} (${explainSkip(revision)})`);
  const advice = others.some((revision) => getOutcome(revision) === "deployed")
    ? "to restore one of these revisions, name it with --to"
    : "none of them has succeeded, so deploy a corrected file";
  throw failure(
    "failed-precondition",
    others.length === 0
      ? say`stack ${stack} has no earlier revision to roll back to; ${recordingNotice}`
      : `stack ${stack} has no earlier revision that a rollback selects by default; it skips ${listed.join(", ")}; ${advice}`,
  );
}

/** Returns the newest revision that has worked, can be restored and differs from the latest one. */
function findRestorable(view: View, { revisions, getOutcome }: History): StackRevision | undefined {
  const latest = revisions.at(-1);
  const isComplete = (spec: ArchivedSpec) =>
    findMissingImage(view, spec) === undefined &&
    findRemovedFile(withUpdatedSecrets(view, spec), view) === null;
  return revisions.findLast(
    (revision) =>
      getOutcome(revision) === "deployed" &&
      revision.imageRemoval === undefined &&
      revision.services?.every(isComplete) &&
      !hasSameServices(view, revision, latest ?? revision),
  );
}

function hasSameServices(
  view: View,
  { services: a }: StackRevision,
  { services: b }: StackRevision,
): boolean {
  if (a === null || b === null || a.length !== b.length) return false;
  const follow = (spec: ArchivedSpec) => withUpdatedSecrets(view, spec);
  return a.every((spec, index) => isEquivalentSpec(follow(spec), follow(b[index] ?? spec)));
}

/** Returns the existing services that the revisions defined. A revision that failed has no list of them. */
function listDeployedServices(
  view: View,
  stack: string,
  revisions: readonly StackRevision[],
): readonly Service[] {
  const names = new Set(
    revisions.flatMap(({ services }) => services ?? []).map(({ name }) => name),
  );
  const isCreatedBy = (revision: StackRevision, service: Service) =>
    isCreatedAfter(service, getStartVersion(revision)) &&
    !isCreatedAfter(service, getWrittenMeta(revision).version);
  return [...view.table("services").by("stack", stack)].filter(
    (service) =>
      names.has(service.spec.name) || revisions.some((revision) => isCreatedBy(revision, service)),
  );
}

function isCreatedAfter({ meta }: Service, version: number): boolean {
  return (meta.createdVersion ?? 0) > version;
}

/** Returns the last spec that was rolled out before a version of the store, or null if the history has none. */
function findSpecBefore(
  view: View,
  service: Service,
  version: number,
  now: InstantMs,
): ArchivedSpec | null {
  if (isCreatedAfter(service, version)) return null;
  const history = listServiceRevisions(view, service.id);
  // A service that is older than its history gets its first revision together with the second one.
  const isEarlier = (one: ServiceRevision) =>
    getWrittenMeta(one).version < version || one.number === 1;
  const found = history.findLast((revision, index) => {
    const outcome =
      history[index + 1]?.previousOutcome ?? judgeVersion(view, service, revision.spec, now);
    return isEarlier(revision) && (outcome === "deployed" || outcome === "failed");
  });
  return found?.spec ?? findStableSpec(view, service);
}

function describeNoDeployment(
  view: View,
  stack: string,
  latest: StackRevision | undefined,
  canRollBack: boolean,
): Message {
  const [held, ...rest] = [...view.table("services").by("stack", stack)]
    .filter(({ canary }) => ["starting", "holding", "switched"].includes(canary?.phase ?? ""))
    .map(({ spec }) => spec.name);
  if (held !== undefined) {
    return say`${recordingNotice}, and the current update has none; run ${command("service abort", held, { rest })}`;
  }
  if (latest === undefined) return say`it has no history; ${recordingNotice}`;
  const advice = canRollBack ? say`; to undo it, run ${command("stack rollback", stack)}` : "";
  return say`revision ${latest.number} is completely deployed${advice}`;
}

function toRemoval({ spec: { name } }: Service): DeploymentStep {
  return { kind: "remove-service", name };
}

function toRestoration(view: View, archived: ArchivedSpec, number: number | null): DeploymentStep {
  const spec = readArchivedSpec(view, withUpdatedSecrets(view, archived), number);
  return { kind: "service", name: spec.name, spec, origin: "revision" };
}
