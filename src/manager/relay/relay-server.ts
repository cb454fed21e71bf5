/**
 * The leader's end of the relay connections. It trusts the node identities that a peer forwards
 * only while the store lists that peer as a manager.
 */
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { Store } from "../../store/types.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import type { AgentChannel, SessionPeer } from "../dispatcher/session.ts";
import { Multiplexer, type RelayChannel } from "./multiplexer.ts";

export interface RelayServerOptions {
  readonly store: Store;
  readonly clock: Clock;
  readonly log: Log;
  readonly silenceMs: () => number;
  readonly accept: (channel: AgentChannel, peer: SessionPeer) => void;
}

const notManagerText = "this node is not a manager of the swarm and cannot relay sessions";

export class RelayServer {
  readonly #options: RelayServerOptions;
  /** The connections, by the follower's node ID. */
  readonly #connections = new Map<string, Multiplexer<ToAgent, ToManager>>();
  readonly #unwatch: () => void;

  constructor(options: RelayServerOptions) {
    this.#options = options;
    this.#unwatch = options.store.watch(() => {
      for (const [nodeId, connection] of this.#connections) {
        if (!this.#isManager(nodeId)) connection.close(notManagerText);
      }
    });
  }

  /** Accepts a connection from the node whose certificate names `nodeId`. */
  accept(channel: RelayChannel, nodeId: string): void {
    const { clock, log, silenceMs, accept } = this.#options;
    if (!this.#isManager(nodeId)) {
      channel.close(notManagerText);
      return;
    }
    this.#connections.get(nodeId)?.close("the follower opened a new relay connection");
    const connection: Multiplexer<ToAgent, ToManager> = new Multiplexer({
      channel,
      clock,
      silenceMs,
      onStream: (stream, peer) =>
        accept(stream, {
          nodeId: peer.nodeId,
          role: peer.role,
          address: peer.address,
          relay: { nodeId, connection },
        }),
      onClose: (reason) => {
        this.#connections.delete(nodeId);
        log.info({ nodeId, reason }, "relay connection closed");
      },
    });
    this.#connections.set(nodeId, connection);
    connection.start();
  }

  noteRaftMessage(raftId: string): void {
    const nodes = this.#options.store.view().table("nodes");
    for (const [nodeId, connection] of this.#connections) {
      if (nodes.get(nodeId)?.manager?.raftId === raftId) connection.noteRaftMessage();
    }
  }

  stop(): void {
    this.#unwatch();
    for (const connection of this.#connections.values()) connection.close("not the leader");
  }

  #isManager(nodeId: string): boolean {
    return this.#options.store.view().table("nodes").get(nodeId)?.manager != null;
  }
}
