/** Drives the atomic deployment of a stack through its phases, and undoes it if one fails. */

import { after, type InstantMs, laterInstant } from "../../../../lib/clock.ts";
import type { Steps } from "../../../../lib/steps.ts";
import { type Controller, inSteps } from "../../../../manager/common/controller.ts";
import { progressDeadlineMs } from "../../../../manager/common/limits.ts";
import { DecisionBuilder, setDesiredState } from "../../../../manager/common/rows.ts";
import { isInFuture } from "../../../../manager/common/slots.ts";
import { listOneOffTasks } from "../../../../manager/one-off/one-off-task.ts";
import { findCheckJob } from "../../../../model/canary.ts";
import { readLabel, shoalLabels } from "../../../../model/labels.ts";
import { defaultStepsTimeoutMs } from "../../../../model/release.ts";
import { isJob, type Service } from "../../../../model/service.ts";
import { checkRow } from "../../../../store/actions.ts";
import type { View } from "../../../../store/types.ts";
import { getStack } from "../../../access/model/user.ts";
import type { StackRevision } from "../../model/revision.ts";
import { isActivePhase, type RolloutPhase, writingPauseMsMax } from "../../model/rollout.ts";
import { findStackService } from "../deployment-steps.ts";
import { findUnfinishedVolumes } from "../kept-state/first-start.ts";
import { listStackRevisions } from "../stack-revisions.ts";
import { backUpVolumes } from "./backup.ts";
import { combine, type PhaseResult, type RolloutContext, updateRollout } from "./context.ts";
import { awaitsUpdate, closeGate, openGate, runSteps } from "./gates.ts";
import { removePredecessors, removeServices } from "./handovers.ts";
import { pullImages } from "./images.ts";
import { beginRestoration, continueRestoration } from "./restore.ts";
import { judgeService } from "./verdict.ts";

/** Deadlines, nodes and the tasks of an update are examined at this interval. */
const pollMs = 1_000;

/** The controller's keys are the names of stacks. */
export const rolloutController: Controller = {
  name: "atomic-deployments",
  *keysForChange(change, view) {
    if (change.table === "stackRevisions" && change.after !== null) yield change.after.stack;
    if (change.table === "services") {
      const stack = getStack((change.after ?? change.before)?.spec.labels ?? {});
      const isActive = view.table("stackRevisions").count("active", "yes") > 0;
      if (stack !== undefined && (isActive || change.after?.release?.isAtomic)) yield stack;
    }
    const task = change.table === "tasks" ? change.after : null;
    const isPrompt = task?.jobIteration !== undefined || task?.oneOff?.kind === "pull";
    if (!isPrompt && change.table !== "volumes") return;
    for (const { stack } of view.table("stackRevisions").by("active", "yes")) yield stack;
  },
  *keysAtStart(view) {
    for (const { stack } of view.table("stackRevisions").by("active", "yes")) yield stack;
    for (const { spec, release } of view.table("services").all()) {
      if (release?.isAtomic) yield getStack(spec.labels) ?? "";
    }
  },
  ...inSteps(function* (stack, view, now, random) {
    const builder = new DecisionBuilder();
    const revision = listStackRevisions(view, stack).at(-1);
    const rollout = revision?.rollout;
    const all = [...view.table("services").by("stack", stack)];
    if (rollout?.phase !== "images") {
      for (const task of all.flatMap(({ id }) => listOneOffTasks(view, id, "pull"))) {
        builder.add([setDesiredState(task, "remove", now)]);
      }
    }
    if (revision === undefined || rollout === undefined || !isActivePhase(rollout.phase)) {
      settleGates(all, revision, now, builder);
      return builder.decision();
    }
    const watched = new Set(rollout.watched);
    const services = all.filter(({ spec, release }) => watched.has(spec.name) || release?.isAtomic);
    builder.requeueAt(after(now, pollMs));
    yield* advance({ revision, rollout, services, view, now, random, builder });
    return builder.decision();
  }),
};

/** Decides on the services that still wait, although no atomic deployment is in progress. */
function settleGates(
  services: readonly Service[],
  revision: StackRevision | undefined,
  now: InstantMs,
  builder: DecisionBuilder,
): void {
  const waiting = services.filter(({ release }) => release?.isAtomic && release.phase !== "failed");
  if (waiting.length === 0) return;
  const writtenBy = revision && after(revision.meta.updatedAt, writingPauseMsMax);
  if (revision?.state === "incomplete" && writtenBy && writtenBy > now) {
    builder.requeueAt(writtenBy);
    return;
  }
  for (const service of waiting) {
    // Only a deployment that was written whole, and that names the service, asks for its version.
    const isRequested =
      revision?.state === "written" &&
      revision.rollout?.phase !== "failed" &&
      !revision.otherServices.includes(service.spec.name);
    const action = isRequested ? openGate(service, now) : closeGate(service, revision?.number ?? 0);
    if (action !== null) builder.add([action]);
  }
}

function* advance(context: RolloutContext): Steps {
  const { rollout, now, builder } = context;
  if (rollout.phase === "failing") return yield* beginRestoration(context);
  if (rollout.phase === "restoring") return yield* continueRestoration(context);
  if (isInFuture(rollout.phaseStartedAt, now)) {
    builder.add([updateRollout(context, { phaseStartedAt: now })]);
    return;
  }
  const verdicts = rollout.phase === "writing" ? "waiting" : yield* judgeServices(context);
  const result = typeof verdicts === "string" ? yield* runPhase(context, verdicts) : verdicts;
  if (result === "waiting") return;
  if (result !== "done") {
    const failure = { ...result, ...findUnfinishedVolumes(context.view, context.revision) };
    builder.add([updateRollout(context, { phase: "failing", failure })]);
  } else if (rollout.phase !== "update" || removeServices(context, rollout.removals)) {
    builder.add([updateRollout(context, { phase: findNextPhase(context) })]);
  }
}

function* judgeServices(context: RolloutContext): Steps<PhaseResult> {
  const { revision, rollout, services, view } = context;
  const missing = rollout.watched.find((name) => !findStackService(view, revision.stack, name));
  if (missing !== undefined) return { message: `service ${missing} was removed` };
  const checkJobs = listCheckJobs(view, revision.stack);
  const results: PhaseResult[] = [];
  for (const service of services) {
    if (!checkJobs.has(service)) results.push(judgeService(context, service));
    yield;
  }
  // The cause comes before the services that were taken back because of it.
  const failures = results.filter((result) => typeof result !== "string");
  return failures.find(({ task }) => task !== undefined) ?? combine(results);
}

/** The result of a check job appears in the update that it checks. */
function listCheckJobs(view: View, stack: string): ReadonlySet<Service | undefined> {
  const findJob = (name: string) =>
    [...view.table("services").by("name", name)].find(({ spec }) => isJob(spec));
  const services = [...view.table("services").by("stack", stack)];
  return new Set(services.map(({ spec }) => findCheckJob(spec.labels, findJob)));
}

function* runPhase(context: RolloutContext, verdicts: "done" | "waiting"): Steps<PhaseResult> {
  const { rollout, revision, services, now, builder } = context;
  switch (rollout.phase) {
    case "writing": {
      const lastWrite = services.reduce(
        (at, { release }) => laterInstant(at, release?.phase === "queued" ? release.startedAt : at),
        rollout.phaseStartedAt,
      );
      const message = "the manager that received the deployment did not finish writing it";
      return after(lastWrite, writingPauseMsMax) <= now ? { message } : "waiting";
    }
    case "images": {
      const results: PhaseResult[] = [];
      for (const service of services) {
        results.push(pullImages(context, service));
        yield;
      }
      return combine(results);
    }
    case "backup":
      return backUpVolumes(context);
    case "steps": {
      if (runSteps(context)) return "done";
      const message = "its steps and jobs did not finish in time; see the label shoal.job.timeout";
      return findStepsDeadline(context) <= now ? { message } : "waiting";
    }
    default: {
      const checkJobs = listCheckJobs(context.view, revision.stack);
      const gates = services
        .filter((service) => checkJobs.has(service) || !awaitsUpdate(context, service))
        .filter((service) => removePredecessors(context, service))
        .flatMap((service) => openGate(service, now) ?? []);
      for (const gate of gates) builder.add([checkRow("stackRevisions", revision), gate]);
      return gates.length > 0 ? "waiting" : verdicts;
    }
  }
}

/** The steps and jobs may all run one after another. */
function findStepsDeadline({ rollout, services }: RolloutContext): InstantMs {
  const timeouts = services
    .filter(({ spec }) => isJob(spec) || readLabel(shoalLabels.preStart, spec.labels) !== null)
    .map(({ spec }) => readLabel(shoalLabels.timeout, spec.labels) ?? defaultStepsTimeoutMs);
  return after(
    rollout.phaseStartedAt,
    timeouts.reduce((sum, ms) => sum + ms, progressDeadlineMs),
  );
}

function findNextPhase({ rollout: { phase, backups } }: RolloutContext): RolloutPhase {
  if (phase === "images") return backups.length > 0 ? "backup" : "steps";
  return phase === "backup" ? "steps" : phase === "steps" ? "update" : "succeeded";
}
