/** Tasks that are to stop but still serve: their nodes are told once no node routes clients to them any more. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Task } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import type { Change } from "../../store/types.ts";
import { isServing } from "./assignments-peers.ts";

/** Tasks that wait for the same nodes. */
interface Batch {
  readonly tasks: Set<string>;
  /** Nodes that may still lead to them, each with the revision that ends it; null: the node was not told yet. */
  readonly nodes: Map<string, number | null>;
  readonly until: InstantMs;
}
/** The revision a node was sent and the one it has applied; null: it has no session. */
export type RevisionsOf = (
  nodeId: string,
) => { readonly revision: number; readonly appliedRevision: number } | null;

/** A task that serves was told to stop, and has not ended by itself meanwhile. */
export function isToldToStop(
  change: Extract<Change, { readonly table: "tasks" }>,
): change is { readonly table: "tasks"; readonly before: Task; readonly after: Task } {
  const { before, after: now } = change;
  return (
    before !== null &&
    now !== null &&
    isServing(before) &&
    now.status.state === "running" &&
    isTerminal(now.desired)
  );
}

/** Nodes that may lead clients to a task: those with a session on one of its networks, and all `absent` ones, whose last networks nobody knows. */
export function nodesOn(
  attachments: readonly { readonly networkId: string }[],
  sessions: ReadonlyMap<string, Iterable<{ readonly nodeId: string }>>,
  absent: Iterable<string>,
): Set<string> {
  const nodes = new Set(absent);
  for (const { networkId } of attachments) {
    for (const { nodeId } of sessions.get(networkId) ?? []) nodes.add(nodeId);
  }
  return nodes;
}

export class LeavingTasks {
  readonly #batches = new Set<Batch>();
  readonly #batchOf = new Map<string, Batch>();
  /** The batch of what came since nodes were last told. */
  #open: Batch | null = null;

  isHeld(taskId: string): boolean {
    return this.#batchOf.has(taskId);
  }

  /** The task is to stop, at `until` whatever these nodes say. True when it is the first of a batch. */
  hold(taskId: string, nodeIds: Iterable<string>, until: InstantMs): boolean {
    const isFirst = this.#open === null;
    const batch = this.#open ?? { tasks: new Set(), nodes: new Map(), until };
    this.#open = batch;
    this.#batches.add(batch);
    // A suspended task can return to service and be stopped again while an earlier batch still has it.
    this.#batchOf.get(taskId)?.tasks.delete(taskId);
    this.#batchOf.set(taskId, batch);
    batch.tasks.add(taskId);
    for (const id of nodeIds) batch.nodes.set(id, null);
    return isFirst;
  }

  /** Every node with a session was sent what it must know. Answers the tasks that nobody leads to any more. */
  sent(revisionsOf: RevisionsOf): readonly string[] {
    const batch = this.#open;
    if (batch === null) return [];
    this.#open = null;
    for (const id of batch.nodes.keys()) {
      const revisions = revisionsOf(id);
      if (revisions === null) continue;
      if (revisions.appliedRevision >= revisions.revision) batch.nodes.delete(id);
      else batch.nodes.set(id, revisions.revision);
    }
    return this.#releaseIf((one) => one === batch && one.nodes.size === 0);
  }

  /** A node began a new session: its revisions count anew, and the first one leads to none of these tasks. */
  sessionOpened(nodeId: string, revision: number): void {
    for (const { nodes } of this.#batches) if (nodes.has(nodeId)) nodes.set(nodeId, revision);
  }

  /** A revision is in force on the node. Answers the tasks that nobody leads to any more. */
  applied(nodeId: string, revision: number): readonly string[] {
    for (const { nodes } of this.#batches) {
      const wanted = nodes.get(nodeId) ?? null;
      if (wanted !== null && revision >= wanted) nodes.delete(nodeId);
    }
    return this.#releaseIf((one) => one !== this.#open && one.nodes.size === 0);
  }

  /** The node is down or gone, so it routes no clients. */
  lost(nodeId: string): readonly string[] {
    for (const { nodes } of this.#batches) nodes.delete(nodeId);
    return this.#releaseIf((one) => one !== this.#open && one.nodes.size === 0);
  }

  /** Answers the tasks that waited long enough. */
  expired(now: InstantMs): readonly string[] {
    return this.#releaseIf(({ until }) => until <= now);
  }

  #releaseIf(isDue: (batch: Batch) => boolean): readonly string[] {
    const released: string[] = [];
    for (const batch of this.#batches) {
      if (!isDue(batch)) continue;
      this.#batches.delete(batch);
      if (this.#open === batch) this.#open = null;
      for (const id of batch.tasks) {
        this.#batchOf.delete(id);
        released.push(id);
      }
    }
    return released;
  }
}
