/**
 * Checks that no task leaves the node that holds its volume before the data wait expires, unless
 * the user drains or pauses that node.
 */
import { readLabel, shoalLabels } from "../../src/model/labels.ts";
import type { Node } from "../../src/model/node.ts";
import type { Task } from "../../src/model/task.ts";
import { isBefore, isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

interface DataLocation {
  readonly nodeId: string;
  /**
   * Nodes that were later assigned a task of this slot. The task may have run there before a
   * manager learned of it.
   */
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
  readonly #dataLocations = new Map<string, DataLocation>();
  readonly #nodes = new Map<string, NodeHistory>();
  readonly #createdAt = new Map<string, number>();
  /** The number of tasks that were placed on the node that holds their data. */
  placementsOnDataNode = 0;

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.table === "nodes" && change.after !== null) this.#recordNode(change.after);
    }
    for (const change of changes) {
      if (change.table !== "tasks" || change.after === null) continue;
      const { before, after: task } = change;
      if (task.slot === 0 || task.spec.container.mounts.every(({ kind }) => kind === "image"))
        continue;
      if (before === null) this.#createdAt.set(task.id, this.#world.now());
      // The volume checker covers managed volumes.
      if (task.nodeId === null || task.volumes !== undefined) continue;
      const key = `${task.serviceId}/${task.slot}`;
      if (task.status.state === "running" && !isTerminal(task.desired)) {
        this.#dataLocations.set(key, { nodeId: task.nodeId, candidates: new Set() });
      }
      const location = this.#dataLocations.get(key);
      const isPlaced =
        task.status.state === "assigned" && isBefore(before?.status.state ?? "new", "assigned");
      if (location !== undefined && isPlaced)
        this.#checkPlacement(index, task, task.nodeId, location);
    }
  }

  #recordNode(row: Node): void {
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

  #checkPlacement(index: number, task: Task, nodeId: string, location: DataLocation): void {
    if (nodeId === location.nodeId) {
      this.placementsOnDataNode += 1;
      return;
    }
    const possibleNodeIds = [location.nodeId, ...location.candidates];
    location.candidates.add(nodeId);
    if (possibleNodeIds.includes(nodeId) || possibleNodeIds.some((id) => this.#mayLeave(task, id)))
      return;
    this.#world.fail(
      `index ${index}: task ${task.id} is placed on ${nodeId} within the wait for ${location.nodeId}, which has its data`,
    );
  }

  /**
   * Returns true if the task was allowed to leave this node at any time since the task was created.
   * The placement may have been decided at any point in that period.
   */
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
