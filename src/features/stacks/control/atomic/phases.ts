/** Drives an atomic deployment through its phases, and undoes it if one fails. */

import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import { mapInSteps, type Steps } from "../../../../lib/steps.ts";
import { progressDeadlineMs } from "../../../../manager/common/limits.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import { defaultStepsTimeoutMs } from "../../../../model/release.ts";
import { isJob } from "../../../../model/service.ts";
import { getPhase, type PhaseName, writingPauseMsMax } from "../../model/deployment.ts";
import {
  findCause,
  isTroubled,
  type JudgedMember,
  judgeMembers,
  listCheckJobs,
  settleMembers,
  toJudgeContext,
} from "../deployment/members.ts";
import {
  checkDeployment,
  type DeploymentChanges,
  endWith,
  enterPhase,
  findStoredDeployment,
  saveDeployment,
} from "../deployment/records.ts";
import { findHold } from "../deployment/updates.ts";
import { findUnfinishedVolumes } from "../kept-state/first-start.ts";
import { backUpVolumes } from "./backup.ts";
import { type AtomicContext, combine, type PhaseResult } from "./context.ts";
import { awaitsUpdate, openGate, runSteps } from "./gates.ts";
import { removePredecessors, removeServices } from "./handovers.ts";
import { pullImages } from "./images.ts";
import { beginRestoration, continueRestoration } from "./restore.ts";
import { judgeStrictly } from "./strictness.ts";

export function* advanceAtomically(base: Omit<AtomicContext, "services">): Steps {
  const { revision, deployment, atomic, view, now, builder } = base;
  const names = new Set(deployment.members.map(({ name }) => name));
  const services = [...view.table("services").by("stack", revision.stack)].filter(
    ({ spec, release }) => names.has(spec.name) || release?.isAtomic,
  );
  const context = { ...base, services };
  const save = (changes: DeploymentChanges) =>
    builder.add(saveDeployment(view, deployment, changes));
  const { name: phase } = getPhase(deployment);
  if (phase === "failing") return yield* beginRestoration(context);
  if (phase === "restoring") return yield* continueRestoration(context);
  const judged = phase === "writing" ? [] : yield* judgeServices(context);
  const missing = judged.find(({ service }) => service === undefined)?.member.name;
  const result =
    missing === undefined
      ? (findCause(view, deployment, judged.filter(isTroubled)) ??
        (yield* runPhase(context, judged)))
      : { message: `service ${missing} was removed`, isCausedByUser: true as const };
  if (result === "waiting") {
    const hold = phase === "update" ? findHold(judged) : null;
    // The form of earlier releases has no hold.
    if (hold !== deployment.hold && findStoredDeployment(view, revision)) save({ hold });
  } else if (result !== "done") {
    const failure = { ...result, ...findUnfinishedVolumes(view, revision) };
    save({ ...enterPhase(deployment, "failing", now), failure });
  } else if (phase !== "update") {
    save(enterPhase(deployment, findNextPhase(context), now));
  } else if (removeServices(context, atomic.removals)) {
    save({ ...endWith(view, "deployed", now), members: settleMembers(judged) });
  }
}

function* judgeServices(context: AtomicContext): Steps<readonly JudgedMember[]> {
  const { deployment, view, now, builder } = context;
  const judgeContext = toJudgeContext(view, deployment, now, (at) => builder.requeueAt(at));
  const judged = yield* judgeMembers(judgeContext, deployment);
  return yield* mapInSteps(judged, (one) => judgeStrictly(context, one));
}

function* runPhase(context: AtomicContext, judged: readonly JudgedMember[]): Steps<PhaseResult> {
  const { deployment, revision, services, view, now, builder } = context;
  const { name, startedAt } = getPhase(deployment);
  switch (name) {
    case "writing": {
      const lastWrite = services.reduce(
        (at, { release }) => laterInstant(at, release?.phase === "queued" ? release.startedAt : at),
        startedAt,
      );
      const message = "the manager that received the deployment did not finish writing it";
      return after(lastWrite, writingPauseMsMax) <= now ? { message } : "waiting";
    }
    case "images":
      return combine(yield* mapInSteps(services, (service) => pullImages(context, service)));
    case "backup":
      return backUpVolumes(context);
    case "steps": {
      if (runSteps(context)) return "done";
      const message = "its steps and jobs did not finish in time; see the label shoal.job.timeout";
      return findStepsDeadline(context) <= now ? { message } : "waiting";
    }
    default: {
      const checkJobs = listCheckJobs(view, revision.stack);
      const gates = services
        .filter((service) => checkJobs.has(service) || !awaitsUpdate(context, service))
        .filter((service) => removePredecessors(context, service))
        .flatMap((service) => openGate(service, now) ?? []);
      for (const gate of gates) builder.add([checkDeployment(view, revision), gate]);
      const isDone = judged.every(({ verdict }) => verdict.state === "deployed");
      return isDone && gates.length === 0 ? "done" : "waiting";
    }
  }
}

/** The steps and jobs may all run one after another. */
function findStepsDeadline({ deployment, services }: AtomicContext): InstantMs {
  const timeouts = services
    .filter(({ spec }) => isJob(spec) || readLabel(shoalLabels.preStart, spec.labels) !== null)
    .map(({ spec }) => readLabel(shoalLabels.timeout, spec.labels) ?? defaultStepsTimeoutMs);
  // A run starts when its wait for an earlier one ends.
  const starts = services.flatMap(({ job }) => (job?.scheduledAt ? [] : (job?.startedAt ?? [])));
  return after(
    starts.reduce(laterInstant, getPhase(deployment).startedAt),
    timeouts.reduce((sum, ms) => sum + ms, progressDeadlineMs),
  );
}

function findNextPhase({ deployment, atomic }: AtomicContext): PhaseName {
  const { name } = getPhase(deployment);
  if (name === "images") return atomic.backups.length > 0 ? "backup" : "steps";
  return name === "backup" ? "steps" : "update";
}
