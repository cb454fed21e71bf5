/** No task leaves the node that has its volume before the wait is over, unless the user rules that node out. */
import { readLabel, shoalLabels } from "../../src/model/labels.ts";
import type { Node } from "../../src/model/node.ts";
import type { Task } from "../../src/model/task.ts";
import { isBefore, isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

interface Home {
  readonly nodeId: string;
  /** Nodes that got a task of the slot later. It may have run there before a manager learned of it. */
  readonly candidates: Set<string>;
}

interface NodeHistory {
  row: Node;
  /** The periods in which the node was down, in simulated time. */
  readonly silences: { readonly from: number; until: number }[];
  /** The last time at which the node was drained or paused. */
  unavailableUntil: number;
}

export class DataChecker {
  readonly #world: World;
  readonly #homes = new Map<string, Home>();
  readonly #nodes = new Map<string, NodeHistory>();
  readonly #createdAt = new Map<string, number>();
  /** Tasks that were placed on the node with their data. */
  returned = 0;

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.table === "nodes" && change.after !== null) this.#node(change.after);
    }
    for (const change of changes) {
      if (change.table !== "tasks" || change.after === null) continue;
      const { before, after: task } = change;
      if (task.slot === 0 || task.spec.container.mounts.length === 0) continue;
      if (before === null) this.#createdAt.set(task.id, this.#world.now());
      if (task.nodeId === null) continue;
      const key = `${task.serviceId}/${task.slot}`;
      if (task.status.state === "running" && !isTerminal(task.desired)) {
        this.#homes.set(key, { nodeId: task.nodeId, candidates: new Set() });
      }
      const home = this.#homes.get(key);
      const isPlaced =
        task.status.state === "assigned" && isBefore(before?.status.state ?? "new", "assigned");
      if (home !== undefined && isPlaced) this.#placed(index, task, task.nodeId, home);
    }
  }

  #node(row: Node): void {
    const now = this.#world.now();
    const history = this.#nodes.get(row.id) ?? { row, silences: [], unavailableUntil: 0 };
    const last = history.silences.at(-1);
    if (row.state === "down" && history.row.state !== "down") {
      history.silences.push({ from: now, until: Number.POSITIVE_INFINITY });
    } else if (row.state !== "down" && last !== undefined && last.until > now) {
      last.until = now;
    }
    history.unavailableUntil =
      row.spec.availability === "active"
        ? Math.min(history.unavailableUntil, now)
        : Number.POSITIVE_INFINITY;
    history.row = row;
    this.#nodes.set(row.id, history);
  }

  #placed(index: number, task: Task, nodeId: string, home: Home): void {
    if (nodeId === home.nodeId) {
      this.returned += 1;
      return;
    }
    const known = [home.nodeId, ...home.candidates];
    home.candidates.add(nodeId);
    if (known.includes(nodeId) || known.some((id) => this.#mayLeave(task, id))) return;
    this.#world.fail(
      `index ${index}: task ${task.id} is placed on ${nodeId} within the wait for ${home.nodeId}, which has its data`,
    );
  }

  /** The placement may have been decided at any time since the task was created. */
  #mayLeave(task: Task, nodeId: string): boolean {
    const history = this.#nodes.get(nodeId);
    const since = this.#createdAt.get(task.id) ?? 0;
    if (history === undefined || history.unavailableUntil >= since) return true;
    const waitMs = readLabel(shoalLabels.dataWait, task.serviceLabels) ?? Number.POSITIVE_INFINITY;
    return history.silences.some(
      ({ from, until }) => until >= since && Math.min(until, this.#world.now()) - from >= waitMs,
    );
  }
}
