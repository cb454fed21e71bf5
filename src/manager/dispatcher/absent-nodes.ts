/** Nodes without a session that are not down by their rows yet, and the time that each has to come. */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { Store } from "../../store/types.ts";
import type { HeartbeatMonitor } from "./heartbeat-monitor.ts";
import { leaderGraceMs, reconnectGraceMs } from "./limits.ts";
import { absenceMs, heartbeatScale, type SessionPeer } from "./session.ts";

export interface AbsentNodesParts {
  readonly store: Store;
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  readonly heartbeats: Pick<HeartbeatMonitor, "allowedMs">;
}

export class AbsentNodes {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #timeouts: Timeouts;
  readonly #heartbeats: AbsentNodesParts["heartbeats"];
  readonly #onOverdue: (nodeId: string) => void;
  /** Each with the function that cancels its timer. */
  readonly #waits = new Map<string, () => void>();
  /** Nodes of the previous leader that have not come yet. Each comes once, so the grace has an end. */
  readonly #unheard = new Set<string>();
  #crowdedUntil = 0 as InstantMs;

  constructor(parts: AbsentNodesParts, onOverdue: (nodeId: string) => void) {
    this.#store = parts.store;
    this.#clock = parts.clock;
    this.#timeouts = parts.timeouts;
    this.#heartbeats = parts.heartbeats;
    this.#onOverdue = onOverdue;
  }

  ids(): Iterable<string> {
    return this.#waits.keys();
  }

  /** Waits for every node that was up under the previous leader. */
  expectAll(): void {
    const until = this.#endOf(leaderGraceMs);
    for (const { id, state } of this.#store.view().table("nodes").all()) {
      if (state !== "ready" && state !== "disconnected") continue;
      this.#unheard.add(id);
      this.#wait(id, until);
    }
  }

  /** Waits for a node whose session closed. In a large cluster it dials as slowly as if the leader had died, and so does a node that has lost the follower that carried its session. */
  expect(nodeId: string, relay?: SessionPeer["relay"]): void {
    const isCarried = relay !== undefined && relay.nodeId !== nodeId && relay.connection.isClosed;
    this.forget(nodeId);
    this.#wait(
      nodeId,
      this.#endOf(this.#isLarge() || isCarried ? leaderGraceMs : reconnectGraceMs),
    );
  }

  /** The node has had its time. It stays absent until its row says that it is down, since stops wait for it. */
  giveUp(nodeId: string): void {
    this.#waits.set(nodeId, () => {});
    this.#onOverdue(nodeId);
  }

  /** The node has a session. In a large cluster the others may be queued behind its handshake, so their grace goes on. */
  arrived(nodeId: string): void {
    if (this.#unheard.has(nodeId) && this.#isLarge()) {
      this.#crowdedUntil = this.#endOf(leaderGraceMs);
    }
    this.forget(nodeId);
  }

  /** The node is gone, or down by its row: until then it may still lead clients to tasks. */
  forget(nodeId: string): void {
    this.#waits.get(nodeId)?.();
    this.#waits.delete(nodeId);
    this.#unheard.delete(nodeId);
  }

  forgetAll(): void {
    for (const id of this.ids()) this.forget(id);
  }

  #isLarge(): boolean {
    return heartbeatScale(this.#store.view(), this.#timeouts.floor) > 1;
  }

  #endOf(usualMs: number): InstantMs {
    return after(this.#clock.now(), absenceMs(this.#store.view(), usualMs, this.#timeouts.floor));
  }

  /** After `until` the node still gets the time that this process was stalled, and what its patience adds. */
  #wait(nodeId: string, until: InstantMs): void {
    const since = this.#clock.now();
    const stalledMs = this.#timeouts.stalledMs;
    const check = (): void => {
      const allowedMs = this.#heartbeats.allowedMs(nodeId, until - since);
      const end = after(since, allowedMs + this.#timeouts.stalledMs - stalledMs);
      const now = this.#clock.now();
      if (this.#crowdedUntil > until) this.#wait(nodeId, this.#crowdedUntil);
      else if (end <= now) this.giveUp(nodeId);
      else {
        const next = after(now, Math.min(end - now, reconnectGraceMs));
        this.#waits.set(nodeId, this.#clock.wakeAt(next, check));
      }
    };
    const cancel = this.#clock.wakeAt(until, check);
    this.#waits.set(nodeId, cancel);
  }
}
