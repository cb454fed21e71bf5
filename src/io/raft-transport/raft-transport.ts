/**
 * Carries Raft messages between managers, over one WebSocket for each pair regardless of which side
 * opened it. Delivery is best effort: messages that cannot be sent are dropped, and Raft resends
 * them. A closed connection is reported immediately.
 */
import { randomUUID } from "node:crypto";
import type { ClientOptions, WebSocket } from "ws";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Message, PeerId, Transport } from "../../raft/types.ts";
import { raftFrameBytesMax } from "../../wire/limits.ts";
import { EntryBlocks } from "../../wire/raft-frames.ts";
import type { LinkFrame } from "../../wire/raft-link.ts";
import { type HandshakeResult, type LocalPeer, performHandshake } from "./greeting.ts";
import type { PeerValidator } from "./identity.ts";
import {
  type RaftTransportLimits,
  raftTransportLimits,
  validateTransportLimits,
} from "./limits.ts";
import { RaftLink } from "./link.ts";
import { SnapshotReceiver, SnapshotSender } from "./snapshots.ts";

/** Opens a websocket to the manager at an address. */
export type Dial = (address: string) => Promise<WebSocket>;
export interface RaftTransport extends Transport {
  /** Accepts a connection that another manager opened. The handshake identifies the peer. */
  accept(socket: WebSocket): void;
  close(): void;
}

/**
 * The options for Raft connections. The WebSocket mask is all zeros, which avoids copying every
 * message. Masking only protects proxies that do not understand WebSockets, and there are no
 * proxies between managers. The ws library sets TCP_NODELAY itself.
 */
export const raftSocketOptions: ClientOptions = {
  perMessageDeflate: false,
  maxPayload: raftFrameBytesMax,
  generateMask: (mask) => mask.fill(0),
};

interface Peer {
  address: string | null;
  link: RaftLink | null;
  /** The peer's most recent incarnation. Messages from older ones are ignored. */
  incarnation: string | null;
  dialing: boolean;
  redialMs: number;
  redialTimer: NodeJS.Timeout | null;
  /** The timer that closes the connection to a peer that has left the cluster. */
  lingerTimer: NodeJS.Timeout | null;
}

/**
 * Creates the transport of the peer `self`. `validatePeer` checks peer IDs against certificates.
 * Without it, every claimed ID is trusted, which is only for tests and benchmarks.
 */
export function createRaftTransport(
  self: PeerId,
  dial: Dial,
  log: Log,
  limitOverrides: Partial<RaftTransportLimits> = {},
  validatePeer: PeerValidator = () => null,
): RaftTransport {
  const limits: RaftTransportLimits = { ...raftTransportLimits, ...limitOverrides };
  validateTransportLimits(limits);
  return new WebSocketTransport(self, dial, log, limits, validatePeer);
}

class WebSocketTransport implements RaftTransport {
  readonly #self: PeerId;
  readonly #dial: Dial;
  readonly #log: Log;
  readonly #limits: RaftTransportLimits;
  readonly #validatePeer: PeerValidator;
  readonly #localPeer: LocalPeer;
  readonly #peers = new Map<PeerId, Peer>();
  readonly #sockets = new Set<WebSocket>();
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  #receive: (message: Message) => void = () => {};
  #onPeerClosed: (peer: PeerId) => void = () => {};
  #onSnapshotSent: (peer: PeerId, ok: boolean) => void = () => {};
  #isClosed = false;

  constructor(
    self: PeerId,
    dial: Dial,
    log: Log,
    limits: RaftTransportLimits,
    validatePeer: PeerValidator,
  ) {
    this.#self = self;
    this.#dial = dial;
    this.#log = log;
    this.#limits = limits;
    this.#validatePeer = validatePeer;
    this.#localPeer = {
      id: self,
      incarnation: randomUUID(),
      limits,
      validatePeer: (socket, peer) => this.#validateAndLog(socket, peer),
    };
    this.#sender = new SnapshotSender(limits, log, (peer, ok) => {
      if (!this.#isClosed) this.#onSnapshotSent(peer, ok);
    });
    this.#receiver = new SnapshotReceiver(self, limits, log, (message) => this.#receive(message));
  }

  send(messages: readonly Message[]): void {
    if (this.#isClosed) return;
    const blocks = new EntryBlocks();
    for (const [id, batch] of this.#groupByPeer(messages)) {
      const peer = this.#peers.get(id);
      if (peer === undefined) continue;
      if (peer.link !== null) peer.link.send(batch, blocks);
      else if (peer.redialTimer === null) this.#dialPeer(id, peer);
    }
  }

  onMessage(callback: (message: Message) => void): () => void {
    this.#receive = callback;
    return () => {
      this.#receive = () => {};
    };
  }

  onClosed(callback: (peer: PeerId) => void): () => void {
    this.#onPeerClosed = callback;
    return () => {
      this.#onPeerClosed = () => {};
    };
  }

  onSnapshotSent(callback: (peer: PeerId, ok: boolean) => void): () => void {
    this.#onSnapshotSent = callback;
    return () => {
      this.#onSnapshotSent = () => {};
    };
  }

  setPeers(addresses: ReadonlyMap<PeerId, string>): void {
    for (const [id, address] of addresses) {
      if (id !== this.#self && !this.#isClosed)
        this.#setAddress(id, this.#getOrCreatePeer(id), address);
    }
    for (const [id, peer] of this.#peers) {
      if (!addresses.has(id) && peer.address !== null) this.#removeAddress(id, peer);
    }
  }

  accept(socket: WebSocket): void {
    const connectionsMax = this.#limits.connectionsMax;
    if (this.#isClosed || this.#sockets.size >= connectionsMax) {
      if (!this.#isClosed)
        this.#log.warn(
          { most: connectionsMax },
          "raft connection refused: the connection limit has been reached",
        );
      socket.terminate();
      return;
    }
    this.#trackSocket(socket);
    performHandshake(socket, this.#localPeer, null, (outcome) => {
      if (this.#isClosed) return;
      if ("refused" in outcome) {
        this.#log.info({ why: outcome.refused }, "raft connection refused");
      } else this.#activateConnection(socket, outcome, outcome.peer);
    });
  }

  close(): void {
    this.#isClosed = true;
    for (const peer of this.#peers.values()) {
      cancelRedial(peer);
      cancelLinger(peer);
    }
    for (const socket of [...this.#sockets]) socket.terminate();
    this.#sender.close();
    this.#receiver.drop();
    this.#peers.clear();
  }

  #validateAndLog(socket: WebSocket, peer: PeerId): string | null {
    const reason = this.#validatePeer(socket, peer);
    if (reason !== null) {
      this.#log.warn(
        { peer, why: reason },
        "raft connection refused: its certificate does not match the claimed peer",
      );
    }
    return reason;
  }

  #getOrCreatePeer(id: PeerId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = {
        address: null,
        link: null,
        incarnation: null,
        dialing: false,
        redialMs: this.#limits.redialMsMin,
        redialTimer: null,
        lingerTimer: null,
      };
      this.#peers.set(id, peer);
    }
    return peer;
  }

  #setAddress(id: PeerId, peer: Peer, address: string): void {
    if (peer.address === address) return;
    peer.address = address;
    cancelLinger(peer);
    // The peer may have connected before this node had the peer's row in the store, so validate the
    // connection again.
    if (peer.link !== null && this.#validateAndLog(peer.link.socket, id) !== null) {
      peer.link.terminate();
    }
    this.#dialPeer(id, peer);
  }

  /**
   * Handles a peer that has left the cluster. Its connection stays open briefly for its last
   * messages, unless its node is known to be demoted.
   */
  #removeAddress(id: PeerId, peer: Peer): void {
    peer.address = null;
    if (peer.link !== null && this.#validatePeer(peer.link.socket, id) !== null)
      peer.link.terminate();
    peer.lingerTimer = setTimeout(() => {
      peer.lingerTimer = null;
      peer.link?.terminate();
    }, this.#limits.lingerMsMax);
    cancelRedial(peer);
    this.#sender.abort(id);
    this.#removeIfUnused(id, peer);
  }

  /** Removes a peer that has neither an address nor a connection. */
  #removeIfUnused(id: PeerId, peer: Peer): void {
    if (peer.address !== null || peer.link !== null || peer.dialing) return;
    cancelLinger(peer);
    this.#peers.delete(id);
  }

  /** Tracks a socket until it closes, so that `close` can terminate it. */
  #trackSocket(socket: WebSocket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    socket.on("error", (error) => {
      this.#log.debug({ error: errorMessage(error) }, "raft connection failed");
      socket.terminate();
    });
  }

  #scheduleDial(id: PeerId, peer: Peer): void {
    if (this.#isClosed || peer.address === null || peer.dialing || peer.redialTimer !== null)
      return;
    peer.redialTimer = setTimeout(() => {
      peer.redialTimer = null;
      this.#dialPeer(id, peer);
    }, peer.redialMs);
    peer.redialMs = Math.min(peer.redialMs * 2, this.#limits.redialMsMax);
  }

  #dialPeer(id: PeerId, peer: Peer): void {
    if (this.#isClosed || peer.dialing || peer.link !== null || peer.address === null) return;
    const { address } = peer;
    peer.dialing = true;
    const onDialFailed = (reason: string): void => {
      peer.dialing = false;
      this.#log.debug({ peer: id, address, error: reason }, "raft dial failed");
      this.#scheduleDial(id, peer);
    };
    this.#dial(address).then(
      (socket) => {
        // Discard the socket if the peer connected first, its address changed, or the transport
        // closed while dialing.
        if (this.#isClosed || peer.link !== null || peer.address !== address) {
          peer.dialing = false;
          socket.terminate();
          return this.#dialPeer(id, peer);
        }
        this.#trackSocket(socket);
        performHandshake(socket, this.#localPeer, id, (outcome) => {
          if ("refused" in outcome) return onDialFailed(outcome.refused);
          peer.dialing = false;
          if (!this.#isClosed) this.#activateConnection(socket, outcome, this.#self);
        });
      },
      (error: unknown) => onDialFailed(errorMessage(error)),
    );
  }

  /** Starts using a connection after its handshake, unless the existing connection is preferred. */
  #activateConnection(socket: WebSocket, handshake: HandshakeResult, dialer: PeerId): void {
    const id = handshake.peer;
    const peer = this.#getOrCreatePeer(id);
    const link = this.#createLink(socket, handshake, dialer, peer);
    const existing = peer.link;
    const isNewIncarnation = peer.incarnation !== null && peer.incarnation !== link.incarnation;
    peer.incarnation = link.incarnation;
    if (existing !== null && !isNewIncarnation && this.#prefersExisting(existing, link)) {
      link.closeAsRedundant();
      return;
    }
    peer.link = link;
    cancelRedial(peer);
    if (existing !== null && isNewIncarnation) {
      existing.terminate();
      this.#onPeerClosed(id);
    } else existing?.closeAsRedundant();
    this.#sender.connected(id, link);
  }

  /**
   * Returns true if the existing connection should be kept. If both sides dialed, both keep the
   * connection from the peer with the lower ID. Otherwise the newer connection wins.
   */
  #prefersExisting(existing: RaftLink, link: RaftLink): boolean {
    const [preferred] = [this.#self, link.peer].sort();
    return existing.dialer !== link.dialer && existing.dialer === preferred;
  }

  #createLink(socket: WebSocket, handshake: HandshakeResult, dialer: PeerId, peer: Peer): RaftLink {
    const link: RaftLink = new RaftLink(socket, handshake, dialer, this.#limits, this.#log, {
      message: (message) => {
        if (link.incarnation !== peer.incarnation || this.#isClosed) return;
        // The certificate proves only that the peer is a manager, so also check that the message
        // comes from this connection's peer.
        if (message.from === link.peer && message.to === this.#self) this.#receive(message);
      },
      frame: (frame) => {
        if (link.incarnation === peer.incarnation && !this.#isClosed)
          this.#handleFrame(link, frame);
      },
      closed: (replaced) => {
        if (peer.link === link) this.#handleLinkClosed(link, peer, replaced);
      },
    });
    return link;
  }

  #handleLinkClosed(link: RaftLink, peer: Peer, replaced: boolean): void {
    peer.link = null;
    this.#sender.disconnected(link.peer);
    const { redialMsMin, redialMsMax } = this.#limits;
    if (performance.now() - link.openedAt >= redialMsMax) peer.redialMs = redialMsMin;
    if (this.#isClosed) return;
    this.#scheduleDial(link.peer, peer);
    if (!replaced) this.#onPeerClosed(link.peer);
    this.#removeIfUnused(link.peer, peer);
  }

  #handleFrame(link: RaftLink, frame: LinkFrame): void {
    switch (frame.kind) {
      case "offer":
        this.#receiver.offer(link.peer, link.incarnation, frame, link);
        break;
      case "chunk":
        this.#receiver.chunk(link.incarnation, frame, link);
        break;
      case "have":
        this.#sender.handleProgress(link.peer, frame, link);
        break;
      case "hello":
        this.#log.warn(
          { peer: link.peer },
          "raft connection closed: received a hello message after the handshake",
        );
        link.terminate();
        break;
      default:
        frame satisfies never;
    }
  }

  /** Groups the messages by recipient. Snapshots are passed to the snapshot sender instead. */
  #groupByPeer(messages: readonly Message[]): ReadonlyMap<PeerId, Message[]> {
    const batches = new Map<PeerId, Message[]>();
    for (const message of messages) {
      if (message.to === this.#self) continue;
      if (message.kind === "snapshot") {
        this.#sender.start(message, this.#peers.get(message.to)?.link ?? null);
        continue;
      }
      const batch = batches.get(message.to);
      if (batch === undefined) batches.set(message.to, [message]);
      else batch.push(message);
    }
    return batches;
  }
}

function cancelRedial(peer: Peer): void {
  if (peer.redialTimer !== null) clearTimeout(peer.redialTimer);
  peer.redialTimer = null;
}

function cancelLinger(peer: Peer): void {
  if (peer.lingerTimer !== null) clearTimeout(peer.lingerTimer);
  peer.lingerTimer = null;
}
