/**
 * Keeps the old version of a service running while the new one waits. No task is stopped for the
 * update, and a lost task returns with the spec that it had.
 */
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { featureLevels } from "../../model/feature-level.ts";
import type { Service, UpdateStatus } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateWaits, withMessage } from "../../model/update-reason.ts";
import { updateRow } from "../../store/actions.ts";
import { isSameTaskSpec } from "../common/dirty.ts";
import { managersHaveLevel } from "../common/feature-levels.ts";
import type { Slot } from "../common/slots.ts";
import { findUpdateHold, yieldsVolumeToStep } from "../common/update-hold.ts";
import type { ReconcileContext } from "./context.ts";
import { type TaskVersion, withEarlierVersion } from "./earlier-version.ts";
import { stopForSleep } from "./sleep.ts";
import { updateInProgress } from "./update.ts";

export interface HeldSlots {
  /** The context for slots that are added. */
  readonly context: ReconcileContext;
  contextOf(slot: Slot): ReconcileContext;
}

/** Returns null if the update does not wait, and "skip" if the slots must be left alone in this pass. */
export function* stepHeldUpdate(
  context: ReconcileContext,
  groups: readonly Iterable<Slot>[],
): Steps<HeldSlots | "skip" | null> {
  const { service, view, builder } = context;
  const hold = findUpdateHold(service, view);
  const updateStatus = decideStatus(context, hold);
  if (updateStatus !== service.updateStatus) {
    builder.add([updateRow("services", service, { updateStatus })]);
    return "skip";
  }
  if (hold === null) return null;
  const slots = groups.flatMap((group) => [...group]);
  if (yieldsVolumeToStep(service, view)) {
    // As after a sleep, each slot keeps its data, and its next task is no restart attempt.
    yield* stopForSleep(context, slots);
    return "skip";
  }
  const stable = (yield* findStableTask(context, slots)) ?? findLostVersion(service);
  if (stable === null) return "skip";
  const contexts = new Map<number, ReconcileContext>();
  const toContext = (task: TaskVersion) => {
    const found = contexts.get(task.specVersion) ?? withEarlierVersion(context, task);
    contexts.set(task.specVersion, found);
    return found;
  };
  return {
    context: toContext(stable),
    contextOf: (slot) => toContext(findCurrentTask(slot) ?? stable),
  };
}

/** The status is cleared when the wait ends, so that canaries and deadlines begin as for a new update. */
function decideStatus(context: ReconcileContext, hold: string | null): UpdateStatus | null {
  const { updateStatus: status, release } = context.service;
  const isWaiting = status?.reason?.kind === "waiting";
  if (hold === null) return isWaiting ? null : status;
  if (release?.failure !== undefined) {
    const isShown = status?.state === "paused" && status.message === release.failure;
    return isShown ? status : { ...updateInProgress(context, release.failure), state: "paused" };
  }
  // A leader of an earlier release would take the status for an update whose canaries have passed.
  if (!managersHaveLevel(context.view, featureLevels.releases)) return status;
  const next = updateWaits(hold);
  if (isWaiting) return status.message === next.message ? status : withMessage(status, next);
  return status === null || release != null ? updateInProgress(context, next) : status;
}

/** Returns the task whose spec added slots get. It prefers a running one with the last accepted spec. */
function* findStableTask(
  { service }: ReconcileContext,
  slots: readonly Slot[],
): Steps<Task | null> {
  const accepted = service.previousSpec?.task;
  const rank = (task: Task) =>
    2 * Number(accepted !== undefined && isSameTaskSpec(accepted, task.spec)) +
    Number(task.status.state === "running");
  let best: Task | null = null;
  yield* eachInSteps(slots, (slot) => {
    const task = findCurrentTask(slot);
    if (task !== null && (best === null || rank(task) > rank(best))) best = task;
  });
  return best;
}

/** Returns the previous version if it should have tasks, as after the restore of a swarm. */
function findLostVersion({ previousSpec, previousSpecVersion }: Service): TaskVersion | null {
  if (previousSpec === null || previousSpecVersion === null) return null;
  const { mode, labels: serviceLabels, task: spec, ports } = previousSpec;
  if (mode.kind === "replicated" && mode.replicas === 0) return null;
  const hostPorts = ports.filter((port) => port.mode === "host");
  return { serviceLabels, spec, specVersion: previousSpecVersion, hostPorts };
}

function findCurrentTask({ live, newest }: Slot): Task | null {
  return live.find(({ status }) => status.state === "running") ?? live[0] ?? newest;
}
