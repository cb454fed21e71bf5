/**
 * A healthy container is stopped only when the user asked for it, or when another runs in its
 * place. After a short silence, the original wins.
 */
import { readLabel, shoalLabels } from "../../src/model/labels.ts";
import type { Node } from "../../src/model/node.ts";
import type { Service } from "../../src/model/service.ts";
import { isSuspended, slotKey, type Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

const defaultGraceMs = 60_000;

interface Tracked {
  row: Task;
  /** The order in which tasks were created. */
  readonly index: number;
  /** A user changed its service or drained its node, which may stop it. */
  isAskedToStop: boolean;
  /** The longest silence of its node while it was suspended, in simulated time. */
  longestSilenceMs: number;
  /** The machine lost power while the container ran. */
  lostPowerAt: number | null;
}

export class StopChecker {
  readonly #world: World;
  readonly #isRunning: (taskId: string) => boolean;
  readonly #tasks = new Map<string, Tracked>();
  readonly #services = new Map<string, Service>();
  readonly #nodes = new Map<string, Node>();
  /** The time at which each node was last marked down. */
  readonly #downAt = new Map<string, number>();
  /** Tasks that continued after their node had been down. */
  continued = 0;

  constructor(world: World, isRunning: (taskId: string) => boolean) {
    this.#world = world;
    this.#isRunning = isRunning;
  }

  committed(index: number, changes: readonly Change[]): void {
    this.#measureSilences();
    for (const change of changes) {
      if (change.table === "nodes" && change.after !== null)
        this.#node(change.before, change.after);
      if (change.table === "services") this.#service(change.before, change.after);
    }
    const tasks = changes.filter((change) => change.table === "tasks");
    // A replacement may have been running when the stop was decided, and have ended in the same entry.
    const ranBefore = new Set(
      tasks.flatMap(({ before }) => (before !== null && serves(before) ? before.id : [])),
    );
    for (const { before, after } of tasks) this.#task(index, before, after);
    for (const { before, after } of tasks) {
      if (before === null || after === null) continue;
      if (isSuspended(before) && !isTerminal(after.desired)) this.#continues(index, after);
      if (!isToldToStop(before) && isToldToStop(after)) this.#judge(index, before, ranBefore);
    }
  }

  /** A node asks a running container to stop. */
  stops(taskId: string): void {
    const row = this.#tasks.get(taskId)?.row;
    if (row !== undefined && !isToldToStop(row)) {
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

  #node(before: Node | null, node: Node): void {
    this.#nodes.set(node.id, node);
    if (node.state === "down" && before?.state !== "down") {
      this.#downAt.set(node.id, this.#world.now());
    }
    if (node.spec.availability === "drain") this.#ask(({ nodeId }) => nodeId === node.id);
  }

  #service(before: Service | null, service: Service | null): void {
    if (service !== null) this.#services.set(service.id, service);
    if (before === null) return;
    const isChanged =
      service === null ||
      service.job?.iteration !== before.job?.iteration ||
      replicasOf(service) < replicasOf(before) ||
      JSON.stringify([service.spec.task, service.spec.ports]) !==
        JSON.stringify([before.spec.task, before.spec.ports]);
    if (isChanged) this.#ask(({ serviceId }) => serviceId === before.id);
  }

  #ask(concerns: (task: Task) => boolean): void {
    for (const tracked of this.#tasks.values()) tracked.isAskedToStop ||= concerns(tracked.row);
  }

  #task(index: number, before: Task | null, row: Task | null): void {
    if (row === null) {
      this.#tasks.delete(before?.id ?? "");
      return;
    }
    const tracked = this.#tasks.get(row.id) ?? {
      row,
      index,
      isAskedToStop: false,
      longestSilenceMs: 0,
      lostPowerAt: null,
    };
    tracked.row = row;
    tracked.isAskedToStop ||=
      row.madeRoomFor !== undefined ||
      this.#nodes.get(row.nodeId ?? "")?.spec.availability === "drain";
    this.#tasks.set(row.id, tracked);
  }

  #continues(index: number, task: Task): void {
    this.continued += 1;
    const tracked = this.#tasks.get(task.id);
    if (tracked === undefined) return;
    tracked.longestSilenceMs = 0;
    const downAt = this.#downAt.get(task.nodeId ?? "") ?? 0;
    if (task.status.state === "running" && (tracked.lostPowerAt ?? downAt) < downAt) {
      this.#world.fail(`index ${index}: task ${task.id} continues, but it ended in a power cut`);
    }
  }

  #judge(index: number, task: Task, ranBefore: ReadonlySet<string>): void {
    const tracked = this.#tasks.get(task.id);
    const isHealthy = task.status.state === "running" && this.#isRunning(task.id);
    if (tracked === undefined || tracked.isAskedToStop || !isHealthy) return;
    const others = [...this.#tasks.values()].filter(
      ({ row }) =>
        row.id !== task.id && row.serviceId === task.serviceId && slotKey(row) === slotKey(task),
    );
    const isDone = ({ row }: Tracked): boolean =>
      row.jobIteration !== undefined && row.status.state === "complete";
    if (others.some(isDone)) return;
    const running = others.filter(({ row }) => serves(row) || ranBefore.has(row.id));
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

function isToldToStop(task: Task): boolean {
  return isTerminal(task.desired) && !isSuspended(task);
}

function serves(task: Task | null): boolean {
  return task?.status.state === "running" && !isTerminal(task.desired);
}

function replicasOf({ spec: { mode } }: Service): number {
  return mode.kind === "replicated" ? mode.replicas : 0;
}
