/** The controller that advances deployments. Only a deployment's own writes and its successor also change its row. */

import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import type { Random } from "../../../../lib/random.ts";
import type { Steps } from "../../../../lib/steps.ts";
import { type Controller, inSteps } from "../../../../manager/common/controller.ts";
import { progressDeadlineMs } from "../../../../manager/common/limits.ts";
import { DecisionBuilder } from "../../../../manager/common/rows.ts";
import { isInFuture } from "../../../../manager/common/slots.ts";
import type { Service } from "../../../../model/service.ts";
import { isTerminal } from "../../../../model/task-state.ts";
import { checkRow, insertRow, removeRow } from "../../../../store/actions.ts";
import type { Change, View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import {
  type Deployment,
  getPhase,
  isAtomic,
  isWriting,
  type Phase,
  type Subject,
  toDeploymentId,
  toSubjectKey,
  writingPauseMsMax,
} from "../../model/deployment.ts";
import { settleGates } from "../atomic/gates.ts";
import { removeServices } from "../atomic/handovers.ts";
import { removePullTasks } from "../atomic/images.ts";
import { advanceAtomically } from "../atomic/phases.ts";
import { judgeVersion, listServiceRevisions, removeStackHistory } from "../service-revisions.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { judgeMembers, toJudgeContext } from "./members.ts";
import {
  endWith,
  findLatestDeployment,
  findStoredDeployment,
  readDeployment,
  recordsDeployments,
  saveDeployment,
} from "./records.ts";
import { followUpdates } from "./updates.ts";

/** Deadlines and tasks are examined at this interval, which grows with the age of a phase. */
const pollMsMin = 1_000;
const pollMsMax = 30_000;
/** Each examination reads all tasks of a service, so those of a larger one wait for the next poll. */
const promptTasksMax = 100;

interface Pass {
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  readonly builder: DecisionBuilder;
}

/** The controller's keys are `stack/NAME` and `service/ID`. */
export const deploymentController: Controller = {
  name: "deployments",
  keysForChange: listKeys,
  keysAtStart: listAllKeys,
  ...inSteps(function* (key, view, now, random) {
    const pass = { view, now, random, builder: new DecisionBuilder() };
    const id = key.slice(key.indexOf("/") + 1);
    yield* (key.startsWith("stack/") ? reconcileStack : reconcileService)(pass, id);
    return pass.builder.decision();
  }),
};

function* listAllKeys(view: View): Iterable<string> {
  for (const { stack } of view.table("stackRevisions").all()) yield `stack/${stack}`;
  for (const { subject } of view.table("deployments").all()) yield toSubjectKey(subject);
  for (const { id, spec, release } of view.table("services").all()) {
    yield `service/${id}`;
    if (release?.isAtomic) yield `stack/${getStack(spec.labels)}`;
  }
}

function* listKeys(change: Change, view: View): Iterable<string> {
  switch (change.table) {
    case "stackRevisions":
      yield `stack/${(change.after ?? change.before)?.stack}`;
      return;
    case "serviceRevisions":
      yield `service/${(change.after ?? change.before)?.serviceId}`;
      return;
    case "deployments":
      return yield* listKeysOfRow(view, change.after ?? change.before);
    case "services": {
      const service = change.after ?? change.before;
      const stack = getStack(service?.spec.labels ?? {});
      if (change.after?.release?.isAtomic) yield `stack/${stack}`;
      return yield* selectOpen(view, service?.id, stack);
    }
    case "tasks": {
      const { before, after: task } = change;
      if (task === null || task.status.state === before?.status.state) return;
      const { state } = task.status;
      const isNews = state === "running" || isTerminal(state) || task.oneOff?.kind === "pull";
      if (!isNews || view.table("tasks").count("service", task.serviceId) > promptTasksMax) return;
      return yield* selectOpen(view, task.serviceId, getStack(task.serviceLabels));
    }
    case "volumes":
      for (const { subject } of view.table("deployments").by("open", "atomic")) {
        yield toSubjectKey(subject);
      }
      return;
    case "nodes": {
      // The upgrade or the departure of the last earlier manager lets the leader record deployments.
      const { before, after: node } = change;
      const isSame =
        before?.description?.featureLevel === node?.description?.featureLevel &&
        before?.role === node?.role &&
        !before?.manager === !node?.manager;
      const isManager = [before, node].some((one) => one?.role === "manager" || one?.manager);
      if (isManager && !isSame) yield* listAllKeys(view);
      return;
    }
    default:
      return;
  }
}

/** A member that has not ended with its deployment needs one of its own. */
function* listKeysOfRow(view: View, deployment: Deployment | null): Iterable<string> {
  if (deployment === null) return;
  const { subject } = deployment;
  yield toSubjectKey(subject);
  if (subject.kind === "service" || isWriting(deployment)) return;
  for (const { id } of view.table("services").by("stack", subject.id)) yield `service/${id}`;
}

function* selectOpen(view: View, serviceId = "", stack = ""): Iterable<string> {
  const deployments = view.table("deployments");
  if (deployments.count("open", `service/${serviceId}`) > 0) yield `service/${serviceId}`;
  const isOpen =
    deployments.count("open", `stack/${stack}`) > 0 ||
    view.table("stackRevisions").count("active", stack) > 0;
  if (isOpen) yield `stack/${stack}`;
}

function* reconcileStack(pass: Pass, stack: string): Steps {
  const { view, now, builder } = pass;
  const revisions = listStackRevisions(view, stack);
  if (revisions.length === 0) removeDeployments(pass, { kind: "stack", id: stack });
  const unrecorded = revisions.filter((one) => findStoredDeployment(view, one) === undefined);
  if (unrecorded.length > 0 && recordsDeployments(view)) {
    for (const one of unrecorded) {
      builder.add(saveDeployment(view, readDeployment(view, one, now), {}));
      yield;
    }
    return;
  }
  const revision = revisions.at(-1);
  const deployment = revision && readDeployment(view, revision, now);
  const isRestoration = deployment?.isRollback && deployment.atomic && !isWriting(deployment);
  // If a user removes the stack during a restoration, the leader may have removed its last service.
  if (isRestoration && view.table("services").count("stack", stack) === 0) {
    return builder.add(removeStackHistory(view, stack));
  }
  const isOpen = deployment?.result === null;
  const phase = isOpen ? getPhase(deployment).name : null;
  if (phase !== "images") removePullTasks(pass, stack);
  const atomic = isOpen && (isAtomic(deployment) || phase === "restoring") && deployment.atomic;
  if (!atomic) settleGates(pass, stack, revision, deployment);
  if (revision === undefined || !isOpen) return;
  if (!atomic && unrecorded.includes(revision)) return;
  if (resetFutureTimes(pass, deployment)) return;
  if (!atomic) return yield* follow(pass, deployment);
  builder.requeueAt(after(now, pollMsMin));
  yield* advanceAtomically({ ...pass, revision, deployment, atomic });
}

function* reconcileService(pass: Pass, serviceId: string): Steps {
  const subject = { kind: "service", id: serviceId } as const;
  if (!pass.view.table("services").get(serviceId)) return removeDeployments(pass, subject);
  for (const open of [...pass.view.table("deployments").by("open", toSubjectKey(subject))]) {
    if (!resetFutureTimes(pass, open)) yield* follow(pass, open);
  }
  if (recordsDeployments(pass.view)) beginOwnDeployment(pass, subject);
}

/** The removal of a service or a stack misses a row that the leader has inserted just before it. */
function removeDeployments({ view, builder }: Pass, subject: Subject): void {
  for (const row of view.table("deployments").by("subject", toSubjectKey(subject))) {
    builder.add([removeRow("deployments", row)]);
  }
}

/**
 * Gives the latest revision of a service a deployment with one member, unless another one judges it.
 * That covers `docker service update`, and the services of earlier releases.
 */
function beginOwnDeployment({ view, now, builder }: Pass, subject: Subject): void {
  const service = view.table("services").get(subject.id);
  const revision = listServiceRevisions(view, subject.id).at(-1);
  if (service === undefined || revision === undefined) return;
  if (view.table("deployments").count("judges", revision.id) > 0) return;
  const ofStack = findLatestDeployment(view, getStack(service.spec.labels) ?? "", now);
  if (ofStack !== undefined && isWriting(ofStack)) return;
  const { number, meta } = revision;
  const id = toDeploymentId(subject, number);
  if (view.table("deployments").get(id) !== undefined) return;
  const standing = judgeVersion(view, service, revision.spec, now);
  const isOld = after(meta.createdAt, progressDeadlineMs) <= now;
  const hasEnded = standing === "rolled back" || (isOld && standing === "deployed");
  const row: Omit<Deployment, "meta"> = {
    id,
    subject,
    number,
    startIndex: meta.version - 1,
    isRollback: !hasEnded && isRestored(service),
    atomic: null,
    members: [
      { name: service.spec.name, revisionId: revision.id, outcome: hasEnded ? standing : null },
    ],
    phases: [{ name: "update", startedAt: meta.createdAt }],
    failure: null,
    ...(hasEnded ? endWith(view, standing, now) : { hold: null, result: null }),
  };
  builder.add([insertRow("deployments", row), checkRow("serviceRevisions", revision)]);
}

function isRestored({ updateStatus, job }: Service): boolean {
  return updateStatus?.state.startsWith("rollback") === true || job?.restoredAt !== undefined;
}

function* follow(pass: Pass, deployment: Deployment): Steps {
  const { view, now, builder } = pass;
  const { name, startedAt } = getPhase(deployment);
  if (name === "writing") {
    const dueAt = after(findLastWrite(view, deployment), writingPauseMsMax);
    if (dueAt > now) return builder.requeueAt(dueAt);
    return builder.add(saveDeployment(view, deployment, endWith(view, "incomplete", now)));
  }
  const context = toJudgeContext(view, deployment, now, (at) => builder.requeueAt(at));
  const judged = yield* judgeMembers(context, deployment);
  const changes = followUpdates(view, deployment, judged, now);
  if (changes?.result?.outcome === "deployed" && !removeLateServices(pass, deployment)) return;
  if (changes !== null) return builder.add(saveDeployment(view, deployment, changes));
  // An operator's command changes the service, so a hold needs no poll.
  const isIdle = judged.every(({ verdict }) => /^(deployed|paused|held)$/.test(verdict.state));
  if (isIdle && name !== "failing") return;
  builder.requeueAt(after(now, Math.min(Math.max((now - startedAt) / 30, pollMsMin), pollMsMax)));
}

/** Returns true once the services that have handed their routes over are gone. */
function removeLateServices(
  pass: Pass,
  { subject, number, startIndex, lateRemovals = [] }: Deployment,
): boolean {
  const { view } = pass;
  const revision = view.table("stackRevisions").get(`${subject.id}/${number}`);
  // A service that was updated after the rollback began is not removed.
  const ids = lateRemovals.filter(
    (id) => (view.table("services").get(id)?.specVersion ?? 0) <= startIndex,
  );
  return revision === undefined || removeServices({ ...pass, revision }, ids);
}

function findLastWrite(view: View, deployment: Deployment): InstantMs {
  const times = [...view.table("services").by("stack", deployment.subject.id)].flatMap(
    ({ id }) => listServiceRevisions(view, id).at(-1)?.meta.createdAt ?? [],
  );
  return times.reduce(laterInstant, getPhase(deployment).startedAt);
}

/** Returns true if the row has times from before the clock was set back, which would delay its deadlines. */
function resetFutureTimes({ view, now, builder }: Pass, deployment: Deployment): boolean {
  const { phases, failure } = deployment;
  const latest = laterInstant(getPhase(deployment).startedAt, failure?.since ?? now);
  if (!isInFuture(latest, now)) return false;
  const reset = (phase: Phase) => (phase.startedAt > now ? { ...phase, startedAt: now } : phase);
  const changes = {
    phases: [reset(phases[0]), ...phases.slice(1).map(reset)],
    failure: failure?.since === undefined ? failure : { ...failure, since: now },
  } as const;
  builder.add(saveDeployment(view, deployment, changes));
  return true;
}
