/** Priorities, by the rows alone: who is pushed aside is lower and had to go, and nobody waits where others would make room. */
import type { InstantMs } from "../../src/lib/clock.ts";
import type { Node } from "../../src/model/node.ts";
import type { Service } from "../../src/model/service.ts";
import type { Task } from "../../src/model/task.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change, View } from "../../src/store/types.ts";
import type { World } from "../world.ts";

/** Longest time between a manager's look at the rows and its write, clocks that differ included, in ms. */
const decisionMsMax = 5_000;

export class PriorityChecker {
  readonly #world: World;
  readonly #nodes = new Map<string, Node>();
  readonly #tasks = new Map<string, Task>();
  readonly #services = new Map<string, Service>();
  /** The lowest and the highest priority that a service ever had. */
  readonly #ranks = new Map<string, { lowest: number; highest: number }>();
  /** Since when a node has had room for all that waits with a priority or a higher one, by `node priority`. */
  readonly #roomSince = new Map<string, InstantMs>();
  /** Tasks that made room for others. */
  madeRoom = 0;

  constructor(world: World) {
    this.#world = world;
  }

  committed(index: number, changes: readonly Change[]): void {
    for (const change of changes) {
      if (change.table !== "tasks" || change.after?.madeRoomFor === undefined) continue;
      if (change.before?.madeRoomFor === undefined) this.#stopped(index, change.after);
    }
    for (const change of changes) this.#take(change);
    const isInUse = [...this.#ranks.values()].some(
      ({ lowest, highest }) => lowest !== highest || lowest !== 0,
    );
    if (isInUse) this.#lookForRoom();
  }

  #take(change: Change): void {
    if (change.table === "nodes") put(this.#nodes, change.before, change.after);
    if (change.table === "tasks") put(this.#tasks, change.before, change.after);
    if (change.table !== "services") return;
    put(this.#services, change.before, change.after);
    if (change.after === null) return;
    const { id } = change.after;
    const rank = rankOf(change.after);
    const { lowest, highest } = this.#ranks.get(id) ?? { lowest: rank, highest: rank };
    this.#ranks.set(id, { lowest: Math.min(lowest, rank), highest: Math.max(highest, rank) });
  }

  #stopped(index: number, victim: Task): void {
    this.madeRoom += 1;
    const { madeRoomFor, nodeId, meta } = victim;
    const bad = (what: string): void =>
      this.#world.fail(
        `index ${index}: task ${victim.id} makes room for ${madeRoomFor?.name}, ${what}`,
      );
    if (madeRoomFor === undefined || nodeId === null) return;
    const { name, priority } = madeRoomFor;
    if (victim.jobIteration !== undefined) bad("and belongs to a job");
    if ((this.#ranks.get(victim.serviceId)?.lowest ?? 0) >= priority) bad("which is not above it");
    // The task of a global service wants this node, any other one whichever has room.
    const isGlobal = [...this.#services.values()].some(({ spec }) => spec.name === name);
    for (const other of isGlobal ? [nodeId] : this.#nodes.keys()) {
      const since = this.#roomSince.get(`${other} ${priority}`);
      if (since === undefined || since + decisionMsMax > meta.updatedAt) continue;
      bad(`though ${other} has had room for it since ${since}`);
    }
  }

  #lookForRoom(): void {
    const now = this.#world.now();
    const tasks = [...this.#tasks.values()].filter(wantsRoom);
    const ranks = new Map([...this.#services.values()].map((one) => [one.id, rankOf(one)]));
    for (const rank of new Set(ranks.values())) {
      const waiting = tasks.filter(
        (task) => !holdsRoom(task) && (ranks.get(task.serviceId) ?? 0) >= rank,
      );
      const wanted = sumOf(waiting);
      for (const node of this.#nodes.values()) {
        const key = `${node.id} ${rank}`;
        const held = tasks.filter((task) => task.nodeId === node.id && holdsRoom(task));
        if (!isOpen(node) || roomOf(node) - sumOf(held) < wanted) this.#roomSince.delete(key);
        else if (!this.#roomSince.has(key)) this.#roomSince.set(key, now);
      }
    }
  }
}

/**
 * The tasks of a service that wait, once the cluster has come to rest; or why one of them should not: a node has room for it,
 * or would have if tasks of lower services stopped.
 */
export function waitingFor(view: View, service: Service): readonly Task[] | string {
  const waiting = [...view.table("tasks").by("service", service.id)].filter(
    (task) => wantsRoom(task) && task.status.state === "pending",
  );
  const rank = rankOf(service);
  for (const task of waiting) {
    if (awaitsOutage(view, task)) continue;
    for (const node of view.table("nodes").all()) {
      if (!isOpen(node) || (task.nodeId ?? node.id) !== node.id) continue;
      const held = [...view.table("tasks").by("node", node.id)].filter((other) => {
        if (other.id === task.id || !holdsRoom(other) || !wantsRoom(other)) return false;
        const owner = view.table("services").get(other.serviceId);
        // A replacement whose old task still serves makes no other task stop.
        const yields = task.replaces === undefined && owner !== undefined && rankOf(owner) < rank;
        return !yields || other.jobIteration !== undefined;
      });
      if (sumOf([...held, task]) <= roomOf(node)) {
        return `task ${task.id} waits, and ${node.id} has room or others that could make some`;
      }
    }
  }
  return waiting;
}

/** Returns true if the task waits for its data during a mass outage. That wait has no end. */
export function awaitsOutage(view: View, { status, data }: Task): boolean {
  const node = view.table("nodes").get(data?.nodeId ?? "");
  return status.state === "pending" && node?.silence?.isMassOutage === true;
}

function put<T extends { readonly id: string }>(
  rows: Map<string, T>,
  before: T | null,
  after: T | null,
): void {
  if (after !== null) rows.set(after.id, after);
  else if (before !== null) rows.delete(before.id);
}

function rankOf({ spec }: Service): number {
  return Number(spec.labels["shoal.priority"] ?? 0);
}

function isOpen({ state, spec }: Node): boolean {
  return state === "ready" && spec.availability === "active";
}

/** Meant to run; also one that ended and is about to be replaced. */
function wantsRoom({ desired, attached }: Task): boolean {
  return !isTerminal(desired) && attached === undefined;
}

function holdsRoom({ nodeId, status }: Task): boolean {
  return (
    nodeId !== null &&
    !isTerminal(status.state) &&
    status.state !== "pending" &&
    status.state !== "new"
  );
}

function roomOf({ description }: Node): number {
  return description?.resources.nanoCpus ?? 0;
}

/** Tasks here reserve processors only. */
function sumOf(tasks: readonly Task[]): number {
  return tasks.reduce((sum, { spec }) => sum + (spec.reservations?.nanoCpus ?? 0), 0);
}
