/** Decides when a node with a session has been silent for too long. Silence that is not the node's fault does not count. */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { clampTimeoutMultiplier, TimeoutMultiplier } from "../../lib/timeout-multiplier.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { Store } from "../../store/types.ts";
import type { ToManager } from "../../wire/session.ts";
import {
  flappingDampingMs,
  flappingSilenceMs,
  flappingWindowMs,
  patienceStepMs,
  suspectAfterMs,
} from "./limits.ts";
import { clusterOf } from "./node-rows.ts";
import { type Session, silenceMs } from "./session.ts";
import { Suspects } from "./suspects.ts";

export interface HeartbeatMonitorParts {
  readonly store: Store;
  /** Monotonic. */
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  readonly sessions: () => Iterable<Session>;
}

/** The delays observed on the link to one agent process. The record outlives the agent's sessions. */
interface LinkHistory {
  readonly instance: string | undefined;
  /** From the lateness of heartbeats as they arrive here. */
  readonly observed: TimeoutMultiplier;
  /** From the lateness of replies as they arrive at the agent. */
  reported: number;
  heartbeatAt: InstantMs;
  /** `excusedMs` at the last heartbeat. */
  excusedMs: number;
  /** When the agent last returned from a silence. */
  returnedAt: InstantMs | null;
  /** Until this time the link counts as flapping. */
  flappingUntil: InstantMs;
}

export class HeartbeatMonitor {
  readonly #parts: HeartbeatMonitorParts;
  readonly #onSilent: (session: Session) => void;
  readonly #suspects: Suspects;
  readonly #histories = new Map<string, LinkHistory>();

  constructor(parts: HeartbeatMonitorParts, onSilent: (session: Session) => void) {
    this.#parts = parts;
    this.#onSilent = onSilent;
    this.#suspects = new Suspects(parts);
  }

  /** Watches a new session until `unwatch` is called. */
  watch(session: Session, reportedPatience: unknown): void {
    const now = this.#parts.clock.now();
    const before = this.#histories.get(session.nodeId);
    const known = before?.instance === session.instance ? before : undefined;
    const history: LinkHistory = {
      instance: session.instance,
      observed: known?.observed ?? new TimeoutMultiplier(),
      reported: clampTimeoutMultiplier(reportedPatience),
      heartbeatAt: now,
      excusedMs: this.#excusedMs(session),
      returnedAt: known?.returnedAt ?? null,
      flappingUntil: known?.flappingUntil ?? (0 as InstantMs),
    };
    if (known !== undefined) this.#noteGap(session, history, now - known.heartbeatAt);
    this.#histories.set(session.nodeId, history);
    this.#suspects.remove(session.nodeId);
    this.#check(session, history, now);
  }

  /** Call this after the welcome. */
  tellSuspects(session: Session): void {
    this.#suspects.tell(session);
  }

  unwatch(session: Session): void {
    session.cancelDeadline();
    this.#suspects.removeSoon(session.nodeId);
  }

  stop(): void {
    this.#suspects.stop();
  }

  noteHeartbeat(session: Session, heartbeat: Extract<ToManager, { kind: "heartbeat" }>): void {
    const history = this.#histories.get(session.nodeId);
    if (history === undefined) return;
    const now = this.#parts.clock.now();
    const excusedMs = this.#excusedMs(session);
    const gapMs = now - history.heartbeatAt - (excusedMs - history.excusedMs);
    history.observed.noteInterval(gapMs, session.heartbeatMs * session.scale);
    history.reported = clampTimeoutMultiplier(heartbeat.patience);
    history.heartbeatAt = now;
    history.excusedMs = excusedMs;
    this.#noteGap(session, history, gapMs);
    this.#suspects.remove(session.nodeId);
  }

  /** The time that a node gets now where a healthy node under a healthy leader gets `usualMs`. */
  allowedMs(nodeId: string, usualMs: number, leastPatience = 1): number {
    const { clock, timeouts } = this.#parts;
    const history = this.#histories.get(nodeId);
    const ofLink = history === undefined ? 1 : Math.max(history.observed.factor, history.reported);
    const patience = Math.max(leastPatience, timeouts.patience, ofLink);
    const isFlapping = history !== undefined && clock.now() < history.flappingUntil;
    const allowedMs = Math.round(usualMs + (patience - 1) * patienceStepMs);
    return isFlapping ? Math.max(allowedMs, flappingSilenceMs) : allowedMs;
  }

  /** Forgets a node that was removed from the swarm. */
  forget(nodeId: string): void {
    this.#histories.delete(nodeId);
  }

  /** Detects a flapping link: one that keeps returning from silences that make a healthy node Down. */
  #noteGap(session: Session, history: LinkHistory, gapMs: number): void {
    if (gapMs < this.#usualSilenceMs(session)) return;
    const now = this.#parts.clock.now();
    if (history.returnedAt !== null && now - history.returnedAt <= flappingWindowMs) {
      history.flappingUntil = after(now, flappingDampingMs);
    }
    history.returnedAt = now;
  }

  #usualSilenceMs(session: Session): number {
    return silenceMs(clusterOf(this.#parts.store.view()), session);
  }

  /**
   * A counter of the time in which the node's messages could not arrive for other reasons than its own. The stalls of a
   * relay connection include those of this process.
   */
  #excusedMs({ nodeId, peer: { relay } }: Session): number {
    const isCarried = relay !== undefined && relay.nodeId !== nodeId;
    return isCarried ? relay.connection.stalledMs : this.#parts.timeouts.stalledMs;
  }

  /** Makes the node a suspect if its heartbeat is late. Returns the time until the next check, which is short because patience can decay. */
  #checkSuspect(
    { nodeId, peer: { relay }, heartbeatMs, scale }: Session,
    silentMs: number,
  ): number {
    // In a large swarm some heartbeat is always late, and each change would be sent to all nodes.
    if (scale > 1) return heartbeatMs * scale * 2;
    const leftMs = this.allowedMs(nodeId, heartbeatMs + suspectAfterMs) - silentMs;
    if (leftMs > 0) return Math.min(leftMs, heartbeatMs + suspectAfterMs);
    const isCarried = relay !== undefined && relay.nodeId !== nodeId;
    if (!isCarried || relay.connection.silentMs < suspectAfterMs) this.#suspects.add(nodeId);
    return suspectAfterMs;
  }

  #check(session: Session, history: LinkHistory, dueAt: InstantMs): void {
    const { clock } = this.#parts;
    const { nodeId, peer, heartbeatMs } = session;
    const now = clock.now();
    const usualMs = this.#usualSilenceMs(session);
    const ofRelay = peer.relay?.nodeId === nodeId ? peer.relay.connection.patience : 1;
    const silentMs = now - session.lastHeardAt - (this.#excusedMs(session) - history.excusedMs);
    const leftMs = this.allowedMs(nodeId, usualMs, ofRelay) - silentMs;
    // If this timer fired late, the node's messages may still wait in the socket.
    const isLate = now - dueAt >= heartbeatMs;
    if (leftMs <= 0 && !isLate) {
      this.#onSilent(session);
      return;
    }
    const waitMs = isLate ? heartbeatMs : Math.min(leftMs, this.#checkSuspect(session, silentMs));
    const next = after(now, waitMs);
    session.cancelDeadline = clock.wakeAt(next, () => this.#check(session, history, next));
  }
}
