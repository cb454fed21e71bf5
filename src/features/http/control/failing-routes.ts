/** Finds the deployment after which a route began to fail, and describes the failure. */

import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import {
  adviseOnMissingSteps,
  describeMissingSteps,
  findMissingPreparation,
} from "../../../manager/common/missing-steps.ts";
import { formatRoute, readRouting } from "../../../model/http-routes.ts";
import { getServedSpec } from "../../../model/served-spec.ts";
import type { FailingRoute, Service, SuspectedDeployment } from "../../../model/service.ts";
import { findHoldReason } from "../../../model/update-reason.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { listServiceRevisions, matchesRevision } from "../../stacks/control/service-revisions.ts";
import { hasDrifted, listStackRevisions } from "../../stacks/control/stack-revisions.ts";
import {
  getWrittenMeta,
  type ServiceRevision,
  type StackRevision,
} from "../../stacks/model/revision.ts";
import { reportLagMs } from "./update-traffic.ts";

/** A deployment is not to blame if the route still worked this long after its update had ended. */
const provenMs = 60_000;

export function hasRoute(service: Service, route: string): boolean {
  return readRouting(getServedSpec(service).labels).routes.some(
    (one) => formatRoute(one) === route,
  );
}

export interface Onset {
  readonly now: InstantMs;
  /** When the route last answered without errors, or null if this leader has not seen that. */
  readonly workedAt: InstantMs | null;
  readonly watchedSince: InstantMs;
}

/** Returns the deployment that is to blame for errors that begin now, or null. */
export function findSuspectedDeployment(
  view: View,
  service: Service,
  onset: Onset,
): SuspectedDeployment | null {
  const suspect =
    findSuspectedChange(view, service, onset) ?? findSuspectedNeighbor(view, service, onset);
  if (suspect === null) return null;
  // A revision that has been undone is not to blame for errors that begin afterward.
  const rollback = findUndoing(view, service, suspect);
  if (rollback === undefined) return suspect;
  const goodRevision = rollback.previousOutcome === "deployed" ? rollback.number - 1 : null;
  return { stack: suspect.stack, revision: rollback.number, goodRevision };
}

/** A deployment of the stack can break a site by changing only its database or its API. */
function findSuspectedNeighbor(
  view: View,
  { spec }: Service,
  onset: Onset,
): SuspectedDeployment | null {
  const stack = getStack(spec.labels);
  if (stack === undefined) return null;
  const [first = null] = [...view.table("services").by("stack", stack)]
    .flatMap((other) => findSuspectedChange(view, other, onset) ?? [])
    .filter((deployment) => deployment.stack !== null)
    .sort((a, b) => a.revision - b.revision);
  return first;
}

/** Returns the first rollback that has undone the suspect, unless a later one has brought it back. */
function findUndoing(view: View, service: Service, { stack, revision }: SuspectedDeployment) {
  const later = listRevisions(view, service, stack).filter(({ number }) => number > revision);
  const undoes = ({ rollbackTo }: StackRevision | ServiceRevision) =>
    rollbackTo !== null && rollbackTo < revision;
  return later.length > 0 && later.every(undoes) ? later[0] : undefined;
}

/** Returns true if the suspect was undone, its errors were not seen again, and another version followed. */
export function isSupplanted(view: View, service: Service, suspect: SuspectedDeployment): boolean {
  const { stack, revision, lastFailedRevision } = suspect;
  const later = listRevisions(view, service, stack).filter(({ number }) => number > revision);
  return (
    lastFailedRevision === undefined &&
    later.at(-1)?.rollbackTo === null &&
    later.some(({ rollbackTo }) => rollbackTo !== null && rollbackTo < revision)
  );
}

/** Returns true if the latest revision of the service's stack, or of the service, is later. */
export function isDeployedAfter(view: View, service: Service, at: InstantMs): boolean {
  return [getStack(service.spec.labels) ?? null, null].some((stack) => {
    const latest = listRevisions(view, service, stack).at(-1);
    return latest !== undefined && latest.meta.createdAt > at;
  });
}

/**
 * Returns the revision that undoes a stack's rollback, or null. If the route has failed since an
 * earlier rollback, it undoes that one too.
 */
export function findRollForward(
  view: View,
  service: Service,
  route: string,
  { stack, number }: StackRevision,
): number | null {
  const suspect = service.failingRoutes?.find((one) => one.route === route)?.deployment;
  const revisions = listStackRevisions(view, stack);
  const earlier = revisions.find(
    (row) => suspect?.stack === stack && row.number === suspect.revision && row.rollbackTo !== null,
  );
  const target = revisions.find((row) => row.number === (earlier?.number ?? number) - 1);
  return target !== undefined && hasDrifted(view, target) ? target.number : null;
}

function findSuspectedChange(
  view: View,
  service: Service,
  { now, workedAt, watchedSince }: Onset,
): SuspectedDeployment | null {
  const status = service.updateStatus;
  const all = listServiceRevisions(view, service.id);
  // The leader's own rollback records no revision.
  const revisions = all.filter((_, index) => {
    const next = all[index + 1];
    return next ? next.previousOutcome !== "rolled back" : status?.failure === undefined;
  });
  const latest = revisions.at(-1);
  if (latest === undefined) return null;
  const isUnfinished = status?.state === "updating" && findHoldReason(status) === null;
  const { createdAt } = latest.meta;
  const endedAt = isUnfinished ? now : (status?.completedAt ?? createdAt);
  const isUnproven = latest === all.at(-1) && (workedAt ?? now) - endedAt < provenMs;
  // Without a response to go by, only the latest revision is known to have the errors.
  const untried = (workedAt === null ? [latest] : revisions).find(
    ({ meta }) => meta.createdAt > (workedAt ?? watchedSince),
  );
  const bad = untried ?? (isUnproven ? latest : undefined);
  if (bad === undefined) return null;
  const good = findLastWorking(all, all.indexOf(bad));
  // A new service that has worked has no deployment to blame.
  if (good === undefined && untried === undefined) return null;
  const own = { stack: null, revision: bad.number, goodRevision: good?.number ?? null };
  return findStackDeployment(view, service, bad, good) ?? own;
}

/** Returns the last revision before a position that has worked. Its successor stores its outcome. */
function findLastWorking<Row extends StackRevision | ServiceRevision>(
  rows: readonly Row[],
  position: number,
): Row | undefined {
  return rows.findLast(
    (_, index) => index < position && rows[index + 1]?.previousOutcome === "deployed",
  );
}

/** Returns null if a deployment of the stack has not written `bad`, or cannot restore `good`. */
function findStackDeployment(
  view: View,
  { spec }: Service,
  bad: ServiceRevision,
  good: ServiceRevision | undefined,
): SuspectedDeployment | null {
  const stack = getStack(spec.labels);
  if (stack === undefined) return null;
  const revisions = listStackRevisions(view, stack);
  const getVersion = (row?: ServiceRevision | StackRevision) =>
    row ? getWrittenMeta(row).version : 0;
  const index = revisions.findLastIndex(({ meta }) => (meta.createdVersion ?? 0) < getVersion(bad));
  const [before, own] = [findLastWorking(revisions, index), revisions[index]];
  if (own === undefined || getVersion(own) < getVersion(bad)) return null;
  if (before === undefined && good === undefined) {
    return { stack, revision: own.number, goodRevision: null };
  }
  const isRestorable = before?.services != null && getVersion(before) > getVersion(good);
  return isRestorable ? { stack, revision: own.number, goodRevision: before.number } : null;
}

/** Notes that the route has errors now, if they cannot be those of an earlier revision's tasks. */
export function confirmErrors(
  view: View,
  service: Service,
  suspect: SuspectedDeployment,
  now: InstantMs,
): SuspectedDeployment {
  const latest = findLatestRevision(view, service, suspect);
  if (latest === undefined || latest.number <= (suspect.lastFailedRevision ?? suspect.revision)) {
    return suspect;
  }
  const state = service.updateStatus?.state;
  const isSettled =
    state !== "updating" &&
    state !== "rollback_started" &&
    Math.abs(now - latest.meta.updatedAt) > reportLagMs;
  return isSettled ? { ...suspect, lastFailedRevision: latest.number } : suspect;
}

function findLatestRevision(view: View, service: Service, { stack }: SuspectedDeployment) {
  return listRevisions(view, service, stack).at(-1);
}

function listRevisions(
  view: View,
  { id }: Service,
  stack: string | null,
): readonly (StackRevision | ServiceRevision)[] {
  return stack === null ? listServiceRevisions(view, id) : listStackRevisions(view, stack);
}

/** `remedy` completes a sentence that begins with "run". */
export function describeFailingRoute(
  view: View,
  service: Service,
  { since, requests, errors, deployment, downServiceId }: FailingRoute,
): { readonly cause: string; readonly remedy: Message } {
  const { name } = service.spec;
  const time = `${new Date(since).toISOString().slice(0, 16).replace("T", " ")} UTC`;
  const numbers = `the errors began at ${time}, when ${errors} of ${requests} requests got a 5xx status`;
  const down = view.table("services").get(downServiceId ?? "")?.spec.name;
  if (down !== undefined) {
    const cause = `${numbers}, and service ${down} had no ready task`;
    return { cause, remedy: command("service explain", down) };
  }
  const missing = findMissingPreparation(service, view);
  if (missing !== null) {
    const cause = `${numbers}, and ${describeMissingSteps(missing, service)}`;
    return { cause, remedy: adviseOnMissingSteps(missing, service) };
  }
  const look = say`${showFailedRequests(name)} and ${command("service logs", name, { flags: ["--tail", "50"] })} to see the errors`;
  if (deployment === null) return { cause: numbers, remedy: look };
  const { stack, revision, goodRevision, lastFailedRevision = revision } = deployment;
  const [kind, owner] = stack === null ? ["service", name] : ["stack", stack];
  const cause = `${numbers}, after revision ${revision} of ${kind} ${owner} was deployed`;
  const latest = findLatestRevision(view, service, deployment)?.number ?? revision;
  if (latest > lastFailedRevision) {
    return {
      cause: `${cause}; the newer revision ${latest} has had too few requests to judge`,
      remedy: say`${command("http logs", { kind: "service", name }, { flags: ["--tail", "20"] })} to see its responses, after you have sent some requests to the site`,
    };
  }
  // The errors have outlasted the suspect, so they have another cause, which can be its rollback.
  const undoing = findUndoing(view, service, deployment);
  const isRollback = listRevisions(view, service, stack).some(
    ({ number, rollbackTo }) => number === revision && rollbackTo !== null,
  );
  if (undoing !== undefined && !isRollback) {
    const forward = command(`${kind} rollback`, owner, { flags: ["--to", String(revision)] });
    const wasDeployed = undoing.previousOutcome === "deployed";
    const canGoForward =
      wasDeployed && canGoBack(view, service, { ...deployment, goodRevision: revision });
    return {
      cause: `${numbers}, and continue after the rollback of ${kind} ${owner} to revision ${undoing.rollbackTo}`,
      remedy: canGoForward ? say`${look}, and ${forward} if the rollback has caused them` : look,
    };
  }
  if (!canGoBack(view, service, deployment)) return { cause, remedy: look };
  const flags = ["--to", String(goodRevision)];
  const rollback = command(`${kind} rollback`, owner, { flags });
  const remedy = say`${rollback} to go back, or ${look}`;
  if (latest === revision) return { cause, remedy };
  const later =
    latest === revision + 1 ? `revision ${latest}` : `revisions ${revision + 1} to ${latest}`;
  const preview =
    stack === null
      ? command("service history", name)
      : command("stack rollback", stack, { flags: ["--dry-run", ...flags] });
  return {
    cause,
    remedy: say`${preview} to review the later ${later}, which going back undoes too, then ${remedy}`,
  };
}

export function showFailedRequests(name: string): Message {
  const flags = ["--filter", "status=5xx", "--tail", "20"];
  return command("http logs", { kind: "service", name }, { flags });
}

/** Returns false if the good revision was removed, or has been restored without success. */
function canGoBack(view: View, service: Service, { stack, goodRevision }: SuspectedDeployment) {
  const isGood = ({ number }: { readonly number: number }) => number === goodRevision;
  if (stack !== null) {
    return listStackRevisions(view, stack).some((row) => isGood(row) && hasDrifted(view, row));
  }
  return listServiceRevisions(view, service.id).some(
    (row) => isGood(row) && !matchesRevision(view, service, row.spec),
  );
}
