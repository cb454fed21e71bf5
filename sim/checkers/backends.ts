/** No task is told to stop while a node still leads clients to it, unless that node had its time. */
import { leavingMsMax } from "../../src/manager/dispatcher/limits.ts";
import { isTerminal } from "../../src/model/task-state.ts";
import type { Change } from "../../src/store/types.ts";
import type { World } from "../world.ts";

export class BackendChecker {
  readonly #world: World;
  /** The tasks that each node leads to, by node. */
  readonly #led = new Map<string, ReadonlySet<string>>();
  /** When each task was to stop. */
  readonly #stoppingSince = new Map<string, number>();
  /** When each node was down last; for ever as long as it is. */
  readonly #downAt = new Map<string, number>();
  /** Stops that nobody led to. */
  quietStops = 0;
  /** The node's daemon runs, and a manager hears it. */
  isConnected: (nodeId: string) => boolean = () => true;

  constructor(world: World) {
    this.#world = world;
  }

  committed(changes: readonly Change[]): void {
    const now = this.#world.now();
    for (const change of changes) {
      const { before, after } = change;
      if (change.table === "nodes" && before !== null) {
        if (change.after?.state === "down") this.#downAt.set(before.id, Number.POSITIVE_INFINITY);
        else if (change.before?.state === "down" || after === null)
          this.#downAt.set(before.id, now);
      }
      if (change.table !== "tasks") continue;
      const id = (before ?? after)?.id ?? "";
      if (!isTerminal(change.after?.desired ?? "new")) this.#stoppingSince.delete(id);
      else if (!this.#stoppingSince.has(id)) this.#stoppingSince.set(id, now);
    }
  }

  /** The kernel of the node leads clients to these tasks from now on. */
  applied(nodeId: string, taskIds: ReadonlySet<string>): void {
    this.#led.set(nodeId, taskIds);
  }

  /** The machine lost power. */
  lost(nodeId: string): void {
    this.#led.delete(nodeId);
  }

  /** A node asks the process of this task to end. */
  stops(taskId: string): void {
    const since = this.#stoppingSince.get(taskId);
    // It leaves for its node's reasons, or every node had its time.
    if (since === undefined || this.#world.now() - since >= leavingMsMax) return;
    this.quietStops += 1;
    for (const [nodeId, tasks] of this.#led) {
      const wasDown = (this.#downAt.get(nodeId) ?? -1) >= since;
      if (!tasks.has(taskId) || wasDown || !this.isConnected(nodeId)) continue;
      this.#world.fail(
        `task ${taskId} is told to stop while node ${nodeId} leads clients to it (${this.#world.now() - since} ms after it was to stop)`,
      );
    }
  }
}
