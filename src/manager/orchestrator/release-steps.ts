/**
 * Runs the release steps of a service in order. The task of a step is replaced only before it has
 * been told to start, because a step whose outcome is unknown may still be changing data.
 */
import { after, laterInstant, nsPerMs } from "../../lib/clock.ts";
import { formatGoDuration } from "../../lib/format-duration.ts";
import { selectRegistryAuth } from "../../model/image-mounts.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { defaultStepsTimeoutMs, type Release } from "../../model/release.ts";
import type { ReleaseStep } from "../../model/release-steps.ts";
import type { Service } from "../../model/service.ts";
import { type ContainerSpec, hasEndedWithNode, type Task, taskName } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { taskWaitReason } from "../common/dependencies.ts";
import { unplaceableMsMax } from "../common/limits.ts";
import { nodeName } from "../common/lookup.ts";
import { withPassedSteps } from "../common/passed-steps.ts";
import { setDesiredState } from "../common/rows.ts";
import { hasStopped, isInFuture, nodeLossReason } from "../common/slots.ts";
import { findRunningStep, yieldsVolumeToStep } from "../common/update-hold.ts";
import { createOneOffTask, listOneOffTasks } from "../one-off/one-off-task.ts";
import type { UpdateFailure } from "./automatic-rollback.ts";
import type { ReconcileContext } from "./context.ts";

export type StepContext = Omit<ReconcileContext, "isDirty">;

/** Adds the next write to the context's builder, or returns why the steps have failed. */
export function advanceSteps(context: StepContext, release: Release): UpdateFailure | null {
  const { view } = context;
  if (release.task === null) return begin(context, release);
  const task = view.table("tasks").get(release.task.id);
  if (task?.status.state === "complete") {
    startStep(context, release, (release.nextStep ?? 0) + 1);
    return null;
  }
  if (task?.stopReason === "job-timeout") {
    const verb = release.task.isStarted ? "finish" : "start";
    const timeout = formatGoDuration(readTimeoutMs(context.service) * nsPerMs);
    return fail(context, `did not ${verb} within ${timeout} (${shoalLabels.timeout.key})`, task);
  }
  return release.task.isStarted ? judgeStep(context, task) : prepare(context, release, task);
}

/** The steps of an earlier version end first. Their tasks are kept until now, for their logs. */
function begin(context: StepContext, release: Release): UpdateFailure | null {
  const { service, view, now, builder } = context;
  const earlier = view.table("tasks").get(release.earlierTaskId ?? "");
  const loss = earlier && findLoss(context, earlier);
  if (earlier && loss) {
    const cause = `due to the release step of an earlier deployment (outcome unknown): ${loss}`;
    return { cause, error: `${taskName(earlier)}: outcome unknown` };
  }
  const running = findRunningStep(view, service.id);
  if (running !== undefined) {
    const dueAt = laterInstant(running.oneOff?.deadline ?? now, release.startedAt);
    const deadline = after(dueAt, readTimeoutMs(service));
    builder.requeueAt(deadline);
    return deadline > now ? null : fail(context, `waited for ${taskName(running)} to stop`);
  }
  // Nothing has reported the failure of a step that has outlasted its deployment, so it is kept.
  const ended = listOneOffTasks(view, service.id, "step").filter(
    ({ id, status }) =>
      isTerminal(status.state) && (id !== earlier?.id || status.state !== "failed"),
  );
  for (const task of ended) builder.add([setDesiredState(task, "remove", now)]);
  startStep(context, { ...release, startedAt: now, earlierTaskId: null }, release.nextStep ?? 0);
  return null;
}

function startStep(
  context: StepContext,
  release: Release,
  index: number,
  others: readonly Action[] = [],
): void {
  const { service, view, now, random, builder } = context;
  const steps = readLabel(shoalLabels.preStart, service.spec.labels) ?? [];
  const step = steps[index];
  if (step === undefined) {
    const prepared = { ...release, phase: "prepared", nextStep: null, task: null } as const;
    const run = { at: now, index: release.beganVersion ?? release.requestedVersion };
    const passedSteps = withPassedSteps(service, run);
    builder.add([
      updateRow("services", service, { release: release.isAtomic ? prepared : null, passedSteps }),
    ]);
    return;
  }
  const startedAt = isInFuture(release.startedAt, now) ? now : release.startedAt;
  const deadline = after(startedAt, readTimeoutMs(service));
  const oneOff = { kind: "step", number: index + 1, count: steps.length, deadline } as const;
  const container = toContainer(step, service.spec.task.container);
  const { id, action } = createOneOffTask(
    view,
    service,
    { ...oneOff, removeAt: null },
    { container },
    now,
    random,
  );
  const next = { ...release, nextStep: index, task: { id, isStarted: false } };
  builder.add([updateRow("services", service, { release: next }), action, ...others]);
}

/** Starts the task once it has its image, its dependencies and its volumes. */
function prepare(context: StepContext, release: Release, task?: Task): UpdateFailure | null {
  const { service, view, now, builder } = context;
  if (task === undefined || isWithdrawn(context, task)) {
    const removal = task === undefined ? [] : [setDesiredState(task, "remove", now)];
    startStep(context, release, release.nextStep ?? 0, removal);
    return null;
  }
  const { state, reason, appliedAt } = task.status;
  if (isTerminal(state)) return fail(context, "did not start", task);
  if (reason?.kind === "no-suitable-node" || reason?.kind === "volume-node-unsuitable") {
    const deadline = after(appliedAt ?? now, unplaceableMsMax);
    builder.requeueAt(deadline);
    return deadline > now ? null : fail(context, "fits on no node", task);
  }
  if (state !== "ready" || taskWaitReason(task, view) !== null) return null;
  if (findRunningStep(view, service.id) !== undefined) return null;
  const isVolumeInUse = () =>
    [...view.table("tasks").by("service", service.id)].some((old) => !hasStopped(old, view));
  if (yieldsVolumeToStep(service, view) && isVolumeInUse()) return null;
  const { beganVersion = view.index } = release;
  const next = { ...release, beganVersion, task: { id: task.id, isStarted: true } };
  builder.add([
    updateRow("services", service, { release: next }),
    setDesiredState(task, "running", now),
  ]);
  return null;
}

function isWithdrawn({ view }: StepContext, task: Task): boolean {
  const { state } = task.status;
  if (!isTerminal(state)) return nodeLossReason(task, view) !== null;
  return state === "shutdown" || state === "orphaned" || hasEndedWithNode(task);
}

function judgeStep(context: StepContext, task: Task | undefined): UpdateFailure | null {
  const loss = task === undefined ? "its task was removed" : findLoss(context, task);
  if (loss !== null) {
    const advice = "check what it has changed before you deploy again";
    return fail(context, `was interrupted (outcome unknown): ${loss}; ${advice}`, task);
  }
  if (task === undefined || !isTerminal(task.status.state)) return null;
  const { exitCode } = task.status;
  return fail(context, exitCode ? `exited with code ${exitCode}` : "did not start", task);
}

/** Returns why no exit code of a step that may have started will arrive in time, or null. */
function findLoss({ view }: StepContext, task: Task): string | null {
  const { state } = task.status;
  const node = `node ${nodeName(view, task.nodeId ?? "")}`;
  if (!isTerminal(state)) return hasStopped(task, view) ? `${node} is down` : null;
  if (task.stopReason === "job-timeout" || task.stopReason === "aborted") return null;
  const isLost = state === "shutdown" || state === "orphaned" || hasEndedWithNode(task);
  return isLost ? `it ended with ${node}` : null;
}

function fail({ service }: StepContext, clause: string, task?: Task): UpdateFailure {
  const count = readLabel(shoalLabels.preStart, service.spec.labels)?.length;
  const step = `release step ${(service.release?.nextStep ?? 0) + 1} of ${count}`;
  const cause = `due to ${step}${task === undefined ? "" : ` (task ${task.id})`}, which ${clause}`;
  const detail = task?.status.exitCode ? null : task?.status.error;
  return { cause, error: `${step} ${clause}${detail ? `: ${detail}` : ""}` };
}

function readTimeoutMs({ spec }: Service): number {
  return readLabel(shoalLabels.timeout, spec.labels) ?? defaultStepsTimeoutMs;
}

/** The service's entrypoint, user and directory belong to its image, and its credentials to its registry. */
function toContainer(step: ReleaseStep, service: ContainerSpec): Partial<ContainerSpec> {
  const { image = service.image, command = [], environment: env = [] } = step;
  return {
    ...(image !== service.image && {
      image,
      command: [],
      ignoresEntrypoint: false,
      user: null,
      dir: null,
      registryAuth: selectRegistryAuth(service, image),
    }),
    args: command,
    env,
    ...(step.user !== undefined && { user: step.user }),
    ...(step.working_dir !== undefined && { dir: step.working_dir }),
  };
}
