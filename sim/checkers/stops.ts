/**
 * Checks that a healthy container is stopped only when the user requested it or a replacement is
 * running. If its node was silent for less than the grace period, the original task must be kept.
 */

import type { ManagedVolume } from "../../src/features/volumes/model/managed-volume.ts";
import { readLabel, shoalLabels } from "../../src/model/labels.ts";
import { isShuttingDown, type Node } from "../../src/model/node.ts";
import type { Service } from "../../src/model/service.ts";
import { isSuspended, slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

const defaultGraceMs = 60_000;

interface TrackedTask {
  row: Task;
  /** The log index at which the task was created. */
  readonly index: number;
  /**
   * True if the task may be stopped because its service changed, its node was drained, or it was
   * preempted.
   */
  mayBeStopped: boolean;
  /**
   * The longest time that the task's node was down while the task was suspended, in simulated time.
   */
  longestSilenceMs: number;
  /** The time at which the node lost power while the container was running. */
  lostPowerAt: number | null;
}

export class StopChecker {
  readonly #world: World;
  readonly #isRunning: (taskId: string) => boolean;
  readonly #tasks = new Map<string, TrackedTask>();
  readonly #services = new Map<string, Service>();
  readonly #nodes = new Map<string, Node>();
  readonly #removed = new Set<string>();
  /** The time at which each node was last marked down. */
  readonly #downAt = new Map<string, number>();
  /** The number of tasks that resumed after their node had been down. */
  resumedCount = 0;

  constructor(world: World, isRunning: (taskId: string) => boolean) {
    this.#world = world;
    this.#isRunning = isRunning;
  }

  committed(index: number, changes: readonly Change[]): void {
    this.#measureSilences();
    for (const change of changes) {
      if (change.table === "nodes" && change.after !== null)
        this.#recordNode(change.before, change.after);
      if (change.table === "nodes" && change.after === null) this.#recordRemoval(change.before);
      if (change.table === "services") this.#recordService(change.before, change.after);
      if (change.table === "volumes") this.#recordVolume(change.before, change.after);
    }
    const tasks = changes.filter((change) => change.table === "tasks");
    // A replacement may have been running when the stop was decided, and have ended in the same entry.
    const previouslyRunningIds = new Set(
      tasks.flatMap(({ before }) => (before !== null && isServing(before) ? before.id : [])),
    );
    for (const { before, after } of tasks) this.#recordTask(index, before, after);
    for (const { before, after } of tasks) {
      if (before === null || after === null) continue;
      if (isSuspended(before) && !isTerminal(after.desired)) this.#checkResume(index, after);
      if (!isStopRequested(before) && isStopRequested(after))
        this.#checkStopDecision(index, before, previouslyRunningIds);
    }
  }

  /** Checks a node's request to stop a running container. */
  checkStop(taskId: string): void {
    const row = this.#tasks.get(taskId)?.row;
    // A removed node stops the tasks that must not run twice by itself.
    if (row !== undefined && !isStopRequested(row) && !this.#removed.has(row.nodeId ?? "")) {
      this.#world.fail(`the container of task ${taskId} is stopped, but no manager decided that`);
    }
  }

  lostPower(taskIds: readonly string[]): void {
    for (const id of taskIds) {
      const tracked = this.#tasks.get(id);
      if (tracked !== undefined) tracked.lostPowerAt = this.#world.now();
    }
  }

  #measureSilences(): void {
    for (const tracked of this.#tasks.values()) {
      const nodeId = tracked.row.nodeId ?? "";
      if (!isSuspended(tracked.row) || this.#nodes.get(nodeId)?.state !== "down") continue;
      const silenceMs = this.#world.now() - (this.#downAt.get(nodeId) ?? 0);
      tracked.longestSilenceMs = Math.max(tracked.longestSilenceMs, silenceMs);
    }
  }

  #recordRemoval(node: Node | null): void {
    if (node === null) return;
    this.#removed.add(node.id);
    this.#allowStops(({ nodeId }) => nodeId === node.id);
  }

  #recordNode(before: Node | null, node: Node): void {
    this.#nodes.set(node.id, node);
    if (node.state === "down" && before?.state !== "down") {
      this.#downAt.set(node.id, this.#world.now());
    }
    if (node.spec.availability === "drain") this.#allowStops(({ nodeId }) => nodeId === node.id);
  }

  #recordVolume(before: ManagedVolume | null, volume: ManagedVolume | null): void {
    if (before === null || volume === null) return;
    const stopsTasks =
      volume.transfer?.phase === "stopping" ||
      volume.backup?.job?.phase === "stopping" ||
      volume.copyId !== before.copyId;
    if (!stopsTasks) return;
    this.#allowStops(({ volumes = [] }) => volumes.some(({ copyId }) => copyId === before.copyId));
  }

  #recordService(before: Service | null, service: Service | null): void {
    if (service !== null) this.#services.set(service.id, service);
    if (before === null) return;
    const isChanged =
      service === null ||
      service.job?.iteration !== before.job?.iteration ||
      getReplicas(service) < getReplicas(before) ||
      // The end of a hold removes the canaries, or replaces the tasks that started during it.
      service.canary?.phase !== before.canary?.phase ||
      describeTasks(service) !== describeTasks(before);
    if (isChanged) this.#allowStops(({ serviceId }) => serviceId === before.id);
  }

  #allowStops(matches: (task: Task) => boolean): void {
    for (const tracked of this.#tasks.values()) tracked.mayBeStopped ||= matches(tracked.row);
  }

  #recordTask(index: number, before: Task | null, row: Task | null): void {
    if (row === null) {
      this.#tasks.delete(before?.id ?? "");
      return;
    }
    const tracked = this.#tasks.get(row.id) ?? {
      row,
      index,
      // While an update is held, a lost task returns with the version that the update replaces.
      mayBeStopped: isHeld(this.#services.get(row.serviceId)),
      longestSilenceMs: 0,
      lostPowerAt: null,
    };
    tracked.row = row;
    tracked.mayBeStopped ||=
      row.madeRoomFor !== undefined ||
      row.stopReason === "sleep" ||
      this.#nodes.get(row.nodeId ?? "")?.spec.availability === "drain";
    this.#tasks.set(row.id, tracked);
  }

  #checkResume(index: number, task: Task): void {
    this.resumedCount += 1;
    const tracked = this.#tasks.get(task.id);
    if (tracked === undefined) return;
    tracked.longestSilenceMs = 0;
    const downAt = this.#downAt.get(task.nodeId ?? "") ?? 0;
    if (task.status.state === "running" && (tracked.lostPowerAt ?? downAt) < downAt) {
      this.#world.fail(`index ${index}: task ${task.id} continues, but it ended in a power cut`);
    }
  }

  #checkStopDecision(index: number, task: Task, previouslyRunningIds: ReadonlySet<string>): void {
    const tracked = this.#tasks.get(task.id);
    const isHealthy = task.status.state === "running" && this.#isRunning(task.id);
    if (tracked === undefined || tracked.mayBeStopped || !isHealthy) return;
    // The task would end with its host anyway.
    if (task.stopReason === "node-shutdown" || isShuttingDown(this.#nodes.get(task.nodeId ?? "")))
      return;
    // A release step needs the volume for itself.
    const hasStep = this.#services.get(task.serviceId)?.release?.phase === "steps";
    if (hasStep && task.volumes !== undefined) return;
    const others = [...this.#tasks.values()].filter(
      ({ row }) =>
        row.id !== task.id && row.serviceId === task.serviceId && slotKey(row) === slotKey(task),
    );
    const isDone = ({ row }: TrackedTask): boolean =>
      row.jobIteration !== undefined && row.status.state === "complete";
    if (others.some(isDone)) return;
    const running = others.filter(({ row }) => isServing(row) || previouslyRunningIds.has(row.id));
    if (running.length === 0) {
      this.#world.fail(
        `index ${index}: healthy task ${task.id} is stopped, and no other runs in its place`,
      );
    }
    if (!isSuspended(task) || running.some((other) => other.index < tracked.index)) return;
    const labels = this.#services.get(task.serviceId)?.spec.labels ?? {};
    const graceMs = readLabel(shoalLabels.nodeGrace, labels) ?? defaultGraceMs;
    if (tracked.longestSilenceMs < graceMs) {
      this.#world.fail(
        `index ${index}: healthy task ${task.id} is stopped after a silence of ${tracked.longestSilenceMs} ms, within its grace of ${graceMs} ms`,
      );
    }
  }
}

function isHeld(service: Service | undefined): boolean {
  return service?.release != null || service?.updateStatus?.reason?.kind === "waiting";
}

function isStopRequested(task: Task): boolean {
  return isTerminal(task.desired) && !isSuspended(task);
}

function isServing(task: Task | null): boolean {
  return task?.status.state === "running" && !isTerminal(task.desired);
}

function describeTasks({ spec }: Service): string {
  const replacing = Object.values(shoalLabels).filter(({ change }) => change === "replaces-task");
  return JSON.stringify([spec.task, spec.ports, replacing.map(({ key }) => spec.labels[key])]);
}

function getReplicas({ spec: { mode } }: Service): number {
  return mode.kind === "replicated" ? mode.replicas : 0;
}
