/**
 * Checks that no task is stopped while a node still routes clients to it, unless the time for
 * removing the backend has expired.
 */
import { leavingMsMax } from "../../src/manager/dispatcher/limits.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class BackendChecker {
  readonly #world: World;
  /** The IDs of the tasks that each node routes traffic to, keyed by node ID. */
  readonly #routedTasks = new Map<string, ReadonlySet<string>>();
  /** The time at which the desired state of each task became terminal. */
  readonly #stoppingSince = new Map<string, number>();
  /** The last time at which each node was down. It is infinity while the node is still down. */
  readonly #downAt = new Map<string, number>();
  /** The number of tasks that were stopped before the deadline for removing their backend. */
  stopsBeforeDeadline = 0;
  readonly #removed = new Set<string>();
  /** Returns true if the node's daemon is running and has a session with a manager. */
  isConnected: (nodeId: string) => boolean = () => true;

  constructor(world: World) {
    this.#world = world;
  }

  committed(changes: readonly Change[]): void {
    const now = this.#world.now();
    for (const change of changes) {
      const { before, after } = change;
      if (change.table === "nodes" && before !== null) {
        if (after === null) this.#removed.add(before.id);
        if (change.after?.state === "down") this.#downAt.set(before.id, Number.POSITIVE_INFINITY);
        else if (change.before?.state === "down" || after === null)
          this.#downAt.set(before.id, now);
      }
      if (change.table !== "tasks") continue;
      const id = (before ?? after)?.id ?? "";
      // As in Docker, a task that the constraint enforcer has rejected stops at once. So does a
      // writer on a removed node.
      const stopsAtOnce =
        change.after?.status.state === "rejected" || this.#removed.has(change.after?.nodeId ?? "");
      if (stopsAtOnce || !isTerminal(change.after?.desired ?? "new"))
        this.#stoppingSince.delete(id);
      else if (!this.#stoppingSince.has(id)) this.#stoppingSince.set(id, now);
    }
  }

  /** Records that the node's kernel now routes clients to these tasks. */
  applied(nodeId: string, taskIds: ReadonlySet<string>): void {
    this.#routedTasks.set(nodeId, taskIds);
  }

  /** Records that the node lost power. */
  lostPower(nodeId: string): void {
    this.#routedTasks.delete(nodeId);
  }

  /** Checks a node's request to stop the process of this task. */
  checkStop(taskId: string): void {
    const since = this.#stoppingSince.get(taskId);
    // The stop is allowed if the node initiated it, or if the time for removing the backend has
    // expired.
    if (since === undefined || this.#world.now() - since >= leavingMsMax) return;
    this.stopsBeforeDeadline += 1;
    for (const [nodeId, tasks] of this.#routedTasks) {
      const wasDown = (this.#downAt.get(nodeId) ?? -1) >= since;
      if (!tasks.has(taskId) || wasDown || !this.isConnected(nodeId)) continue;
      this.#world.fail(
        `task ${taskId} is stopped while node ${nodeId} routes clients to it (${this.#world.now() - since} ms after the stop was requested)`,
      );
    }
  }
}
