/**
 * Connects the agents on one manager to the leader's dispatcher, whether this manager is the leader
 * or a follower.
 */
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Timeouts } from "../../lib/timeouts.ts";
import type { Store } from "../../store/types.ts";
import type { RelayedPeer } from "../../wire/relay.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { Confirmations } from "../dispatcher/confirmations.ts";
import type { Dispatcher } from "../dispatcher/dispatcher.ts";
import { type AgentChannel, heartbeatScale, type SessionPeer } from "../dispatcher/session.ts";
import type { RaftNode } from "../raft-node.ts";
import { relaySilenceMs } from "./limits.ts";
import type { RelayChannel } from "./multiplexer.ts";
import { RelayClient } from "./relay-client.ts";
import { RelayServer } from "./relay-server.ts";
import { type Route, SessionRouter } from "./session-router.ts";
import { channelPair } from "./virtual-channel.ts";

export interface ManagerSessionsOptions {
  readonly store: Store;
  readonly raft: Pick<RaftNode, "status" | "linearize" | "peersSilentMs">;
  readonly clock: Clock;
  readonly log: Log;
  readonly timeouts: Timeouts;
  readonly dialRelay: (address: string) => Promise<RelayChannel>;
  readonly leaderAddress: () => string | null;
  /** Called when `isSettled` may have changed. */
  readonly onRouteChange?: () => void;
}

export class ManagerSessions {
  readonly #options: ManagerSessionsOptions;
  readonly #router: SessionRouter;
  readonly #client: RelayClient;
  readonly #confirmations: Confirmations;
  #leadership: { readonly route: Route; readonly server: RelayServer } | null = null;
  #leaderId: string | null = null;

  constructor(options: ManagerSessionsOptions) {
    const { clock, log, raft, leaderAddress } = options;
    this.#options = options;
    this.#router = new SessionRouter({ clock, leaderAddress, factor: () => this.#timeoutFactor() });
    this.#client = new RelayClient({
      clock,
      log,
      dial: options.dialRelay,
      silenceMs: () => relaySilenceMs * this.#timeoutFactor(),
      onChange: () => {
        this.#updateRoute();
        options.onRouteChange?.();
      },
    });
    this.#confirmations = new Confirmations({
      linearize: () => raft.linearize(),
      refuse(channel) {
        channel.send({ kind: "goodbye", reason: "not-leader", leader: leaderAddress() });
        channel.close("not the leader");
      },
    });
  }

  acceptSession(channel: AgentChannel, peer: RelayedPeer): void {
    this.#router.accept(channel, peer);
  }

  acceptRelay(channel: RelayChannel, nodeId: string): void {
    if (this.#leadership === null) channel.close("not the leader");
    else this.#leadership.server.accept(channel, nodeId);
  }

  /** True if only an event can change the route, so that `refresh` is rarely needed. */
  get isSettled(): boolean {
    return this.#leadership !== null || this.#client.connection !== null;
  }

  /** Lets a Raft message stand in for a keepalive of the relay connection to its sender. */
  noteRaftMessage(raftId: string): void {
    // With --slowdown, Raft messages are too far apart for that.
    if (this.#options.timeouts.minimumFactor > 1) return;
    if (this.#leadership !== null) this.#leadership.server.noteRaftMessage(raftId);
    else if (raftId === this.#leaderId) this.#client.connection?.noteRaftMessage();
  }

  /** Routes all sessions to this manager's own dispatcher. */
  startLeading(dispatcher: Dispatcher): void {
    const { store, clock, log, raft } = this.#options;
    const accept = (channel: AgentChannel, peer: SessionPeer): void =>
      this.#confirmations.add(channel, () => dispatcher.accept(channel, peer));
    const route: Route = {
      get silentMs() {
        return raft.peersSilentMs();
      },
      open(peer) {
        const [routerEnd, dispatcherEnd] = channelPair<ToManager, ToAgent>();
        accept(dispatcherEnd, peer);
        return routerEnd;
      },
    };
    const silenceMs = (): number => relaySilenceMs * this.#timeoutFactor();
    this.#leadership = { route, server: new RelayServer({ store, clock, log, silenceMs, accept }) };
    this.#client.disconnect("this manager is now the leader");
    this.#updateRoute();
  }

  /**
   * Stops routing sessions to this manager's dispatcher. Call this before the dispatcher stops, or
   * its goodbye messages would close the agents' connections.
   */
  stopLeading(): void {
    const leadership = this.#leadership;
    this.#leadership = null;
    this.#updateRoute();
    leadership?.server.stop();
    this.#confirmations.refuseAll();
  }

  /** Keeps the route up to date. Call it periodically, and when the leader changes. */
  refresh(): void {
    const { id, leader, term } = this.#options.raft.status();
    this.#leaderId = leader;
    const address = leader === id ? null : this.#options.leaderAddress();
    if (this.#leadership === null) this.#client.follow(address === null ? null : { address, term });
    this.#updateRoute();
  }

  stop(): void {
    this.#router.redirectAll();
    this.#client.disconnect("this manager is stopping");
    this.stopLeading();
  }

  #updateRoute(): void {
    if (this.#leadership !== null) this.#router.setRoute(this.#leadership.route, true);
    else if (this.#client.isUnsupported) this.#router.redirectAll();
    else this.#router.setRoute(this.#client.connection, false);
  }

  #timeoutFactor(): number {
    const { store, timeouts } = this.#options;
    return heartbeatScale(store.view(), timeouts.minimumFactor) + timeouts.patience - 1;
  }
}
