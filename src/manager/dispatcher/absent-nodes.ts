/**
 * Tracks nodes that have no session but are not marked down yet, and their deadlines for
 * reconnecting.
 */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { Store } from "../../store/types.ts";
import type { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import { leaderGraceMs, reconnectGraceMs } from "./limits.ts";
import { absenceTimeoutMs, heartbeatScale, type SessionPeer } from "./session.ts";

export interface AbsentNodesOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  readonly heartbeats: Pick<HeartbeatMonitor, "allowedAbsenceMs">;
}

export class AbsentNodes {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #timeouts: Timeouts;
  readonly #heartbeats: AbsentNodesOptions["heartbeats"];
  readonly #onOverdue: (nodeId: string) => void;
  /** The function that cancels each absent node's timer, by node ID. */
  readonly #timers = new Map<string, () => void>();
  /**
   * The nodes that have not connected since this manager became the leader. Each can extend the
   * grace period only once.
   */
  readonly #notYetConnected = new Set<string>();
  #graceExtendedUntil = 0 as InstantMs;

  constructor(options: AbsentNodesOptions, onOverdue: (nodeId: string) => void) {
    this.#store = options.store;
    this.#clock = options.clock;
    this.#timeouts = options.timeouts;
    this.#heartbeats = options.heartbeats;
    this.#onOverdue = onOverdue;
  }

  ids(): Iterable<string> {
    return this.#timers.keys();
  }

  /** Waits for every node that was up under the previous leader. */
  expectAll(): void {
    const deadline = this.#deadline(leaderGraceMs);
    for (const { id, state } of this.#store.view().table("nodes").all()) {
      if (state !== "ready" && state !== "disconnected") continue;
      this.#notYetConnected.add(id);
      this.#wait(id, deadline);
    }
  }

  /**
   * Waits for a node whose session has closed. It gets the longer grace period of a leader change
   * if the cluster is large, or if it lost the follower that relayed its session.
   */
  expect(nodeId: string, relay?: SessionPeer["relay"]): void {
    const lostRelay = relay !== undefined && relay.nodeId !== nodeId && relay.connection.isClosed;
    this.forget(nodeId);
    this.#wait(
      nodeId,
      this.#deadline(this.#isLargeCluster() || lostRelay ? leaderGraceMs : reconnectGraceMs),
    );
  }

  /**
   * Reports the node as overdue. It counts as absent until its row is marked down, because task
   * shutdowns wait for absent nodes.
   */
  markOverdue(nodeId: string): void {
    this.#timers.set(nodeId, () => {});
    this.#onOverdue(nodeId);
  }

  /**
   * Records that the node has a session. In a large cluster, other nodes may be queued behind its
   * handshake, so their grace period is extended.
   */
  markConnected(nodeId: string): void {
    if (this.#notYetConnected.has(nodeId) && this.#isLargeCluster()) {
      this.#graceExtendedUntil = this.#deadline(leaderGraceMs);
    }
    this.forget(nodeId);
  }

  /**
   * Stops tracking a node. Call it when the node is removed or marked down, because until then it
   * may still route clients to tasks.
   */
  forget(nodeId: string): void {
    this.#timers.get(nodeId)?.();
    this.#timers.delete(nodeId);
    this.#notYetConnected.delete(nodeId);
  }

  forgetAll(): void {
    for (const id of this.ids()) this.forget(id);
  }

  #isLargeCluster(): boolean {
    return heartbeatScale(this.#store.view(), this.#timeouts.minimumFactor) > 1;
  }

  #deadline(baseMs: number): InstantMs {
    return after(
      this.#clock.now(),
      absenceTimeoutMs(this.#store.view(), baseMs, this.#timeouts.minimumFactor),
    );
  }

  /**
   * Waits until `deadline`. The wait is extended by the node's timeout multiplier, and by any time
   * for which this process was stalled.
   */
  #wait(nodeId: string, deadline: InstantMs): void {
    const startedAt = this.#clock.now();
    const stalledMs = this.#timeouts.stalledMs;
    const check = (): void => {
      const allowedMs = this.#heartbeats.allowedAbsenceMs(nodeId, deadline - startedAt, startedAt);
      const extendedDeadline = after(startedAt, allowedMs + this.#timeouts.stalledMs - stalledMs);
      const now = this.#clock.now();
      if (this.#graceExtendedUntil > deadline) this.#wait(nodeId, this.#graceExtendedUntil);
      else if (extendedDeadline <= now) this.markOverdue(nodeId);
      else {
        const next = after(now, Math.min(extendedDeadline - now, reconnectGraceMs));
        this.#timers.set(nodeId, this.#clock.wakeAt(next, check));
      }
    };
    const cancel = this.#clock.wakeAt(deadline, check);
    this.#timers.set(nodeId, cancel);
  }
}
