/**
 * Decides when a node with a session has been silent for too long. Time during which the leader or
 * a relay was stalled does not count.
 */
import { extraTimeoutMs } from "../../features/distance/model/round-trip.ts";

import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { clampTimeoutMultiplier, TimeoutMultiplier } from "../../lib/timeout-multiplier.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { Store } from "../../store/types.ts";
import type { ToManager } from "../../wire/session.ts";
import { findCluster } from "../common/lookup.ts";
import {
  flappingDampingMs,
  flappingSilenceMs,
  flappingWindowMs,
  multiplierStepMs,
  suspectAfterMs,
} from "./limits.ts";
import { type Session, silenceTimeoutMs } from "./session.ts";
import { Suspects } from "./suspects.ts";

export interface HeartbeatMonitorOptions {
  readonly store: Store;
  /** A monotonic clock. */
  readonly clock: Clock;
  readonly timeouts: Timeouts;
  readonly sessions: () => Iterable<Session>;
}

/** The delays observed on the link to one agent process. The record outlives the agent's sessions. */
interface LinkHistory {
  readonly instance: string | undefined;
  /** The multiplier derived from how late the agent's heartbeats arrive. */
  readonly observedMultiplier: TimeoutMultiplier;
  /** The multiplier that the agent reports, derived from how late the replies arrive. */
  reportedMultiplier: number;
  heartbeatAt: InstantMs;
  /** The value of `#stalledMs` at the last heartbeat. */
  stalledMs: number;
  /** When the agent last resumed after a silence. */
  returnedAt: InstantMs | null;
  /** Until this time the link counts as flapping. */
  flappingUntil: InstantMs;
}

export class HeartbeatMonitor {
  readonly #options: HeartbeatMonitorOptions;
  readonly #onSilent: (session: Session) => void;
  readonly #suspects: Suspects;
  readonly #histories = new Map<string, LinkHistory>();

  constructor(options: HeartbeatMonitorOptions, onSilent: (session: Session) => void) {
    this.#options = options;
    this.#onSilent = onSilent;
    this.#suspects = new Suspects(options);
  }

  /** Watches a new session until `unwatch` is called. */
  watch(session: Session, reportedMultiplier: unknown): void {
    const now = this.#options.clock.now();
    const previous = this.#histories.get(session.nodeId);
    const sameInstance = previous?.instance === session.instance ? previous : undefined;
    const history: LinkHistory = {
      instance: session.instance,
      observedMultiplier: sameInstance?.observedMultiplier ?? new TimeoutMultiplier(),
      reportedMultiplier: clampTimeoutMultiplier(reportedMultiplier),
      heartbeatAt: now,
      stalledMs: this.#stalledMs(session),
      returnedAt: sameInstance?.returnedAt ?? null,
      flappingUntil: sameInstance?.flappingUntil ?? (0 as InstantMs),
    };
    if (sameInstance !== undefined) this.#noteGap(session, history, now - sameInstance.heartbeatAt);
    this.#histories.set(session.nodeId, history);
    this.#suspects.remove(session.nodeId);
    this.#check(session, history, now);
  }

  /** Sends the current list of suspects. Call it after the welcome. */
  sendSuspects(session: Session): void {
    this.#suspects.sendTo(session);
  }

  unwatch(session: Session): void {
    session.cancelDeadline();
    this.#suspects.removeSoon(session.nodeId, this.#distanceMs(session.nodeId));
  }

  stop(): void {
    this.#suspects.stop();
  }

  noteHeartbeat(session: Session, heartbeat: Extract<ToManager, { kind: "heartbeat" }>): void {
    const history = this.#histories.get(session.nodeId);
    if (history === undefined) return;
    const now = this.#options.clock.now();
    const stalledMs = this.#stalledMs(session);
    const gapMs = now - history.heartbeatAt - (stalledMs - history.stalledMs);
    history.observedMultiplier.noteInterval(gapMs, session.heartbeatMs * session.scale);
    history.reportedMultiplier = clampTimeoutMultiplier(heartbeat.patience);
    history.heartbeatAt = now;
    history.stalledMs = stalledMs;
    this.#noteGap(session, history, gapMs);
    this.#suspects.remove(session.nodeId);
    if (session.scale > 1) return;
    // Postpone the check, so that it runs only if the next heartbeat is late.
    const { heartbeatMs } = session;
    session.cancelDeadline();
    this.#checkAfter(session, history, heartbeatMs + Math.min(suspectAfterMs, heartbeatMs));
  }

  /**
   * Returns how long a node may be without a session from `since` on, given the timeout `baseMs` for
   * a healthy node and leader. A distant node gets the extra time that its silence has not used up.
   */
  allowedAbsenceMs(nodeId: string, baseMs: number, since: InstantMs): number {
    const silentMs = since - (this.#histories.get(nodeId)?.heartbeatAt ?? since);
    return this.#allowedMs(nodeId, baseMs + Math.max(0, this.#distanceMs(nodeId) - silentMs));
  }

  /** The node's row has its round trip, so a new leader knows it before the node connects. */
  #distanceMs(nodeId: string): number {
    return extraTimeoutMs(this.#options.store.view().table("nodes").get(nodeId));
  }

  /** Extends `baseMs` by the delays that were observed recently. */
  #allowedMs(nodeId: string, baseMs: number, minMultiplier = 1): number {
    const { clock, timeouts } = this.#options;
    const history = this.#histories.get(nodeId);
    const linkMultiplier =
      history === undefined
        ? 1
        : Math.max(history.observedMultiplier.factor, history.reportedMultiplier);
    const multiplier = Math.max(minMultiplier, timeouts.patience, linkMultiplier);
    const isFlapping = history !== undefined && clock.now() < history.flappingUntil;
    const allowedMs = Math.round(baseMs + (multiplier - 1) * multiplierStepMs);
    return isFlapping ? Math.max(allowedMs, flappingSilenceMs) : allowedMs;
  }

  /** Forgets a node that was removed from the swarm. */
  forget(nodeId: string): void {
    this.#histories.delete(nodeId);
  }

  /**
   * Detects a flapping link, which repeatedly recovers from silences long enough to mark a healthy
   * node down.
   */
  #noteGap(session: Session, history: LinkHistory, gapMs: number): void {
    if (gapMs < this.#baseSilenceMs(session)) return;
    const now = this.#options.clock.now();
    if (history.returnedAt !== null && now - history.returnedAt <= flappingWindowMs) {
      history.flappingUntil = after(now, flappingDampingMs);
    }
    history.returnedAt = now;
  }

  #baseSilenceMs(session: Session): number {
    return silenceTimeoutMs(findCluster(this.#options.store.view()), session);
  }

  /**
   * Returns the total time during which the node's messages were blocked by a stall of this process
   * or of a relay. A relay connection's stall time includes that of this process.
   */
  #stalledMs({ nodeId, peer: { relay } }: Session): number {
    const isRelayed = relay !== undefined && relay.nodeId !== nodeId;
    return isRelayed ? relay.connection.stalledMs : this.#options.timeouts.stalledMs;
  }

  /**
   * Marks the node as a suspect if its heartbeat is late. Returns the time until the next check,
   * which is short because the multiplier can decay.
   */
  #checkSuspect(
    { nodeId, peer: { relay }, heartbeatMs, scale }: Session,
    silentMs: number,
  ): number {
    // In a large swarm some heartbeat is always late, and each change would be sent to all nodes.
    if (scale > 1) return heartbeatMs * scale * 2;
    // Distance delays all heartbeats equally, so clients avoid a distant node as soon as any other.
    const remainingMs = this.#allowedMs(nodeId, heartbeatMs + suspectAfterMs) - silentMs;
    if (remainingMs > 0) return Math.min(remainingMs, heartbeatMs + suspectAfterMs);
    const isRelayed = relay !== undefined && relay.nodeId !== nodeId;
    if (!isRelayed || relay.connection.silentMs < suspectAfterMs) this.#suspects.add(nodeId);
    return suspectAfterMs;
  }

  #check(session: Session, history: LinkHistory, dueAt: InstantMs): void {
    const { clock } = this.#options;
    const { nodeId, peer, heartbeatMs } = session;
    const now = clock.now();
    const baseMs = this.#baseSilenceMs(session);
    const relayMultiplier =
      peer.relay?.nodeId === nodeId ? peer.relay.connection.timeoutMultiplier : 1;
    const silentMs = now - session.lastMessageAt - (this.#stalledMs(session) - history.stalledMs);
    const remainingMs =
      this.#allowedMs(nodeId, baseMs + this.#distanceMs(nodeId), relayMultiplier) - silentMs;
    // If this timer fired late, the node's messages may still be waiting in the socket.
    const isLate = now - dueAt >= heartbeatMs;
    if (remainingMs <= 0 && !isLate) {
      this.#onSilent(session);
      return;
    }
    const waitMs = isLate
      ? heartbeatMs
      : Math.min(remainingMs, this.#checkSuspect(session, silentMs));
    this.#checkAfter(session, history, waitMs);
  }

  #checkAfter(session: Session, history: LinkHistory, waitMs: number): void {
    const { clock } = this.#options;
    const next = after(clock.now(), waitMs);
    session.cancelDeadline = clock.wakeAt(next, () => this.#check(session, history, next));
  }
}
