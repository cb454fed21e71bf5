/** Creates, renews, describes and removes the one-off tasks of `shoal service run`. */

import type { RunRequest } from "../../../backend/console.ts";
import { command, type Message, say } from "../../../lib/advice.ts";
import { assert } from "../../../lib/assert.ts";
import { after, type InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { setDesiredState } from "../../../manager/common/rows.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { templateTask } from "../../../manager/common/task-volumes.ts";
import { isHeld } from "../../../manager/common/update-hold.ts";
import { findWrittenVolumes } from "../../../manager/common/writers.ts";
import {
  createOneOffTask,
  findSlotMount,
  listOneOffTasks,
} from "../../../manager/one-off/one-off-task.ts";
import { wakeService } from "../../../manager/orchestrator/sleep.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { resolveSecretVariables } from "../../../model/secret-env.ts";
import type { Service, ServiceSpec } from "../../../model/service.ts";
import { type ContainerSpec, hasEndedWithNode, type Task, taskName } from "../../../model/task.ts";
import { isBefore, isTerminal } from "../../../model/task-state.ts";
import { validateServiceSpec } from "../../../model/validate.ts";
import { checkRow, insertRow, updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import type { CreatedRunJson, RunJson } from "../model/json.ts";
import { detachedRunKeptMs, liveRunsMax, runLeaseMs } from "../model/limits.ts";

/** A version that waits for its migration must not run against the data yet. */
export function selectRunSpec(view: View, service: Service): ServiceSpec {
  const { spec, previousSpec } = service;
  return previousSpec !== null && isHeld(service, view) ? previousSpec : spec;
}

/** `service` is the stored row, whose spec may have an additional constraint for the caller. */
export function createRun(
  view: View,
  service: Service,
  request: RunRequest,
  now: InstantMs,
  random: Random,
): { readonly created: CreatedRunJson; readonly group: ActionGroup } {
  requireLevel(view, featureLevels.releases, "shoal service run");
  const soleWriterVolume = findSoleWriterVolume(view, service);
  requireRoom(view, service, soleWriterVolume);
  const times = request.isDetached
    ? { deadline: null, removeAt: after(now, detachedRunKeptMs) }
    : lease(now);
  const overrides = { container: toOverrides(request) };
  const { id, action } = createOneOffTask(
    view,
    service,
    { kind: "run", ...times },
    overrides,
    now,
    random,
  );
  assert(action.kind === "put" && action.table === "tasks", "a one-off task is a row of tasks");
  // The node itself holds the start until the client has attached.
  const task = { ...action.row, desired: "running" } as const;
  const container = { ...task.spec.container, health: service.spec.task.container.health };
  validateServiceSpec({ ...service.spec, task: { ...service.spec.task, container } });
  resolveSecretVariables(service.spec.labels, container);
  const stored = view.table("services").get(service.id) ?? service;
  // A woken task would compete with the run for the volume.
  const wake = soleWriterVolume === null ? wakeService(stored, "a user's request", now) : null;
  return {
    created: { ID: id, Name: taskName(task), Woke: wake !== null },
    group: [insertRow("tasks", task), wake ?? checkRow("services", stored)],
  };
}

/** A task that is already stopping is not revived, but stays until its client has read the result. */
export function renewRun(task: Task, now: InstantMs): ActionGroup {
  const { oneOff } = task;
  if (oneOff?.deadline == null) return [];
  return [updateRow("tasks", task, { oneOff: { ...oneOff, ...lease(now) } })];
}

export function removeRun(task: Task, now: InstantMs): ActionGroup {
  return task.desired === "remove" ? [] : [setDesiredState(task, "remove", now)];
}

export function describeRun(view: View, task: Task): RunJson {
  const { state, message, error, exitCode, containerId, pid } = task.status;
  const describe = (Phase: RunJson["Phase"], Message: string): RunJson => ({
    Phase,
    ContainerID: containerId ?? "",
    Message,
    ExitCode: hasEndedWithNode(task) ? null : exitCode,
    StartFailed: state === "failed" && exitCode === null && task.runningAt == null,
  });
  if (isTerminal(state)) return describe("ended", describeEnd(view, task));
  if (isBefore(state, "assigned")) {
    return isLive(task)
      ? describe("pending", error ?? "")
      : describe("ended", describeEnd(view, task));
  }
  const node = view.table("nodes").get(task.nodeId ?? "");
  if (node === undefined || node.state === "down") {
    const name = nodeName(view, task.nodeId ?? "");
    return describe("ended", `node ${name} is down, so the outcome of the command is unknown`);
  }
  if (state === "running") return describe("running", "");
  if (state === "starting" && pid > 0) return describe("created", "");
  // While it prepares, a node reports the progress of its pull.
  const activity = error ?? (state === "preparing" ? message : "starting");
  return describe("preparing", `${activity} (node ${nodeName(view, node.id)})`);
}

function describeEnd(view: View, { status, stopReason, nodeId }: Task): string {
  if (status.state === "complete" || status.state === "failed" || status.state === "rejected") {
    const isPlainExit = status.exitCode !== null && status.reason === undefined;
    return isPlainExit ? "" : (status.error ?? "");
  }
  if (stopReason === "job-timeout")
    return "it was stopped, because its client was gone for a minute";
  const isDrained = view.table("nodes").get(nodeId ?? "")?.spec.availability === "drain";
  if (isDrained) return `it was stopped, because node ${nodeName(view, nodeId ?? "")} is drained`;
  return status.error ?? "it was stopped";
}

function lease(now: InstantMs) {
  return { deadline: after(now, runLeaseMs), removeAt: after(now, 2 * runLeaseMs) };
}

function toOverrides(request: RunRequest): Partial<ContainerSpec> {
  const { args, entrypoint, env, user, workingDir, terminal, size } = request;
  return {
    env,
    tty: terminal,
    openStdin: request.stdin,
    ...((args.length > 0 || entrypoint !== null) && { args }),
    ...(entrypoint !== null &&
      (entrypoint === "" ? { command: [], ignoresEntrypoint: true } : { command: [entrypoint] })),
    ...(user !== "" && { user }),
    ...(workingDir !== "" && { dir: workingDir }),
    ...(!request.isDetached && { client: { terminalSize: terminal ? size : null } }),
  };
}

function findSoleWriterVolume(view: View, service: Service): string | null {
  const writer = { ...service.spec, specVersion: service.specVersion };
  const volumes = findWrittenVolumes(writer, templateTask(service, 1), view);
  return volumes.find(({ hasOneWriter }) => hasOneWriter)?.name ?? null;
}

function requireRoom(view: View, service: Service, soleWriterVolume: string | null): void {
  const { name } = service.spec;
  const refuse = (reason: Message) =>
    failure("failed-precondition", say`cannot run a new container of service ${name}: ${reason}`);
  const exec = say`${command("service exec", name, { rest: [{ placeholder: "COMMAND" }] })} runs a command in its task`;
  const slotMount = findSlotMount(service.spec);
  if (slotMount !== null) throw refuse(say`its mount ${slotMount} belongs to one replica; ${exec}`);
  const writer = [...withOneOffTasks(view, service.id)].find(
    (task) => isLive(task) && !isTerminal(task.status.state) && task.oneOff?.kind !== "pull",
  );
  if (soleWriterVolume !== null && writer !== undefined) {
    const advice = writer.oneOff === undefined ? exec : "try again when it has exited";
    throw refuse(
      say`volume ${soleWriterVolume} allows one writer, and task ${taskName(writer)} has it; ${advice}`,
    );
  }
  const [oldest, ...others] = listOneOffTasks(view, service.id, "run").filter(isLive);
  if (oldest !== undefined && others.length + 1 >= liveRunsMax) {
    throw refuse(
      say`it already has ${liveRunsMax}; wait, or stop one with ${command("service run", taskName(oldest), { flags: ["--stop"] })}`,
    );
  }
}
