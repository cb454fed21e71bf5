/**
 * Tracks tasks that must stop but are still serving. Their stop is sent once no node routes clients
 * to them. The start of a new task is held in the same way, until the nodes that enforce a network
 * policy have applied its address.
 */
import type { InstantMs } from "../../lib/clock.ts";
import type { Task } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import type { Change } from "../../store/types.ts";
import { isServing } from "./assignments-peers.ts";

/** Tasks that wait for the same nodes. */
interface Batch {
  readonly tasks: Set<string>;
  /**
   * The nodes that may still route to the tasks, each with the revision that removes the routes.
   * Null means that this revision has not been sent yet.
   */
  readonly nodes: Map<string, number | null>;
  readonly until: InstantMs;
}
/** Returns a node's last sent and last applied revisions, or null if it has no session. */
export type GetRevisions = (
  nodeId: string,
) => { readonly revision: number; readonly appliedRevision: number } | null;

/** Returns whether the change asks a serving task to stop while it is still running. */
export function isStopRequest(
  change: Extract<Change, { readonly table: "tasks" }>,
): change is { readonly table: "tasks"; readonly before: Task; readonly after: Task } {
  const { before, after: updated } = change;
  return (
    before !== null &&
    updated !== null &&
    isServing(before) &&
    updated.status.state === "running" &&
    isTerminal(updated.desired)
  );
}

/** Returns whether the task is assigned to a node that may not have started it yet. */
export function isArriving({ status: { state }, desired }: Task): boolean {
  return !isBefore(state, "assigned") && isBefore(state, "starting") && !isTerminal(desired);
}

/** Returns the tasks that the changes assign to a node. */
export function listArrivals(changes: readonly Change[]): readonly Task[] {
  return changes.flatMap((change) => {
    if (change.table !== "tasks" || change.after === null || !isArriving(change.after)) return [];
    const { before, after } = change;
    return before === null || isBefore(before.status.state, "assigned") ? [after] : [];
  });
}

/**
 * Returns the nodes that may route clients to a task: those with a session on one of its networks,
 * and all `absent` nodes, whose networks are unknown.
 */
export function nodesOnNetworks(
  attachments: readonly { readonly networkId: string }[],
  sessions: ReadonlyMap<string, Iterable<{ readonly nodeId: string }>>,
  absent: Iterable<string>,
): Set<string> {
  const nodes = new Set(absent);
  for (const networkId of new Set(attachments.map(({ networkId }) => networkId))) {
    for (const { nodeId } of sessions.get(networkId) ?? []) nodes.add(nodeId);
  }
  return nodes;
}

export class LeavingTasks {
  readonly #batches = new Set<Batch>();
  readonly #batchByTask = new Map<string, Batch>();
  /** The batch of tasks that were added since assignments were last sent. */
  #openBatch: Batch | null = null;

  isHeld(taskId: string): boolean {
    return this.#batchByTask.has(taskId);
  }

  /**
   * Holds a task until the given nodes have stopped routing to it, or until `deadline`. Returns
   * true if this call starts a new batch.
   */
  hold(taskId: string, nodeIds: Iterable<string>, deadline: InstantMs): boolean {
    const isFirst = this.#openBatch === null;
    const batch = this.#openBatch ?? { tasks: new Set(), nodes: new Map(), until: deadline };
    this.#openBatch = batch;
    this.#batches.add(batch);
    // A suspended task can return to service and be stopped again while an earlier batch still has it.
    this.#batchByTask.get(taskId)?.tasks.delete(taskId);
    this.#batchByTask.set(taskId, batch);
    batch.tasks.add(taskId);
    for (const id of nodeIds) batch.nodes.set(id, null);
    return isFirst;
  }

  /**
   * Records that all sessions have been sent their assignments. Returns the tasks that no node
   * routes to anymore.
   */
  markSent(getRevisions: GetRevisions): readonly string[] {
    const batch = this.#openBatch;
    if (batch === null) return [];
    this.#openBatch = null;
    for (const id of batch.nodes.keys()) {
      const revisions = getRevisions(id);
      if (revisions === null) continue;
      if (revisions.appliedRevision >= revisions.revision) batch.nodes.delete(id);
      else batch.nodes.set(id, revisions.revision);
    }
    return this.#releaseIf((candidate) => candidate === batch && candidate.nodes.size === 0);
  }

  /**
   * Records a new session. Its revisions start over, and its first revision routes to none of the
   * held tasks.
   */
  sessionOpened(nodeId: string, revision: number): void {
    for (const { nodes } of this.#batches) if (nodes.has(nodeId)) nodes.set(nodeId, revision);
  }

  /**
   * Records that a node has applied a revision. Returns the tasks that no node routes to anymore.
   */
  markApplied(nodeId: string, revision: number): readonly string[] {
    for (const { nodes } of this.#batches) {
      const requiredRevision = nodes.get(nodeId) ?? null;
      if (requiredRevision !== null && revision >= requiredRevision) nodes.delete(nodeId);
    }
    return this.#releaseIf(
      (candidate) => candidate !== this.#openBatch && candidate.nodes.size === 0,
    );
  }

  /** Records that a node is down or removed. Returns the tasks that no node routes to anymore. */
  markNodeLost(nodeId: string): readonly string[] {
    for (const { nodes } of this.#batches) nodes.delete(nodeId);
    return this.#releaseIf(
      (candidate) => candidate !== this.#openBatch && candidate.nodes.size === 0,
    );
  }

  /** Releases and returns the tasks whose deadline has passed. */
  releaseExpired(now: InstantMs): readonly string[] {
    return this.#releaseIf(({ until: deadline }) => deadline <= now);
  }

  #releaseIf(isDue: (batch: Batch) => boolean): readonly string[] {
    const released: string[] = [];
    for (const batch of this.#batches) {
      if (!isDue(batch)) continue;
      this.#batches.delete(batch);
      if (this.#openBatch === batch) this.#openBatch = null;
      for (const id of batch.tasks) {
        this.#batchByTask.delete(id);
        released.push(id);
      }
    }
    return released;
  }
}
