/**
 * Raft's messages between managers: one websocket between two managers, whoever opened it.
 * Best effort: what cannot be sent is dropped, Raft sends again. A peer's closed connection is told at once.
 */
import { randomUUID } from "node:crypto";
import type { ClientOptions, WebSocket } from "ws";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Message, PeerId, Transport } from "../../raft/types.ts";
import { raftFrameBytesMax } from "../../wire/limits.ts";
import { EntryBlocks } from "../../wire/raft-frames.ts";
import type { LinkFrame } from "../../wire/raft-link.ts";
import { greet, type HandshakeResult, type LocalPeer } from "./greeting.ts";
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
  /** A connection that another manager opened; its greeting says which peer it is. */
  accept(socket: WebSocket): void;
  close(): void;
}

/**
 * How a Raft connection is opened. Its bytes are not masked: masking guards proxies that do not know websockets, and
 * between managers there are none; it would cost a copy of everything. (ws sets TCP_NODELAY by itself.)
 */
export const raftSocketOptions: ClientOptions = {
  perMessageDeflate: false,
  maxPayload: raftFrameBytesMax,
  generateMask: (mask) => mask.fill(0),
};

interface Peer {
  address: string | null;
  link: RaftLink | null;
  /** The life of the peer that greeted last: older ones are not heard. */
  incarnation: string | null;
  dialing: boolean;
  redialMs: number;
  redial: NodeJS.Timeout | null;
  /** Ends what is open with a peer that is gone from the cluster. */
  farewell: NodeJS.Timeout | null;
}

/** The transport of the peer `self`. `objection` binds names to certificates; without one every name is believed (tests, benchmarks). */
export function createRaftTransport(
  self: PeerId,
  dial: Dial,
  log: Log,
  changedLimits: Partial<RaftTransportLimits> = {},
  objection: PeerValidator = () => null,
): RaftTransport {
  const limits: RaftTransportLimits = { ...raftTransportLimits, ...changedLimits };
  validateTransportLimits(limits);
  return new WebSocketTransport(self, dial, log, limits, objection);
}

class WebSocketTransport implements RaftTransport {
  readonly #self: PeerId;
  readonly #dial: Dial;
  readonly #log: Log;
  readonly #limits: RaftTransportLimits;
  readonly #objection: PeerValidator;
  readonly #greeter: LocalPeer;
  readonly #peers = new Map<PeerId, Peer>();
  readonly #sockets = new Set<WebSocket>();
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  #receive: (message: Message) => void = () => {};
  #closed: (peer: PeerId) => void = () => {};
  #snapshotSent: (peer: PeerId, ok: boolean) => void = () => {};
  #over = false;

  constructor(
    self: PeerId,
    dial: Dial,
    log: Log,
    limits: RaftTransportLimits,
    objection: PeerValidator,
  ) {
    this.#self = self;
    this.#dial = dial;
    this.#log = log;
    this.#limits = limits;
    this.#objection = objection;
    this.#greeter = {
      id: self,
      incarnation: randomUUID(),
      limits,
      objection: (socket, peer) => this.#objectionTo(socket, peer),
    };
    this.#sender = new SnapshotSender(limits, log, (peer, ok) => {
      if (!this.#over) this.#snapshotSent(peer, ok);
    });
    this.#receiver = new SnapshotReceiver(self, limits, log, (message) => this.#receive(message));
  }

  send(messages: readonly Message[]): void {
    if (this.#over) return;
    const blocks = new EntryBlocks();
    for (const [id, batch] of this.#batchesOf(messages)) {
      const peer = this.#peers.get(id);
      if (peer === undefined) continue;
      if (peer.link !== null) peer.link.send(batch, blocks);
      else if (peer.redial === null) this.#dialPeer(id, peer);
    }
  }

  onMessage(callback: (message: Message) => void): () => void {
    this.#receive = callback;
    return () => {
      this.#receive = () => {};
    };
  }

  onClosed(callback: (peer: PeerId) => void): () => void {
    this.#closed = callback;
    return () => {
      this.#closed = () => {};
    };
  }

  onSnapshotSent(callback: (peer: PeerId, ok: boolean) => void): () => void {
    this.#snapshotSent = callback;
    return () => {
      this.#snapshotSent = () => {};
    };
  }

  setPeers(addresses: ReadonlyMap<PeerId, string>): void {
    for (const [id, address] of addresses) {
      if (id !== this.#self && !this.#over) this.#setAddress(id, this.#peerOf(id), address);
    }
    for (const [id, peer] of this.#peers) {
      if (!addresses.has(id) && peer.address !== null) this.#removeAddress(id, peer);
    }
  }

  accept(socket: WebSocket): void {
    const most = this.#limits.connectionsMax;
    if (this.#over || this.#sockets.size >= most) {
      if (!this.#over) this.#log.warn({ most }, "raft connection refused: too many");
      socket.terminate();
      return;
    }
    this.#own(socket);
    greet(socket, this.#greeter, null, (outcome) => {
      if (this.#over) return;
      if ("refused" in outcome) {
        this.#log.info({ why: outcome.refused }, "raft connection refused");
      } else this.#adopt(socket, outcome, outcome.peer);
    });
  }

  close(): void {
    this.#over = true;
    for (const peer of this.#peers.values()) {
      cancelRedial(peer);
      cancelFarewell(peer);
    }
    for (const socket of [...this.#sockets]) socket.terminate();
    this.#sender.close();
    this.#receiver.drop();
    this.#peers.clear();
  }

  #objectionTo(socket: WebSocket, peer: PeerId): string | null {
    const why = this.#objection(socket, peer);
    if (why !== null) {
      this.#log.warn({ peer, why }, "raft connection refused: it is not who it says");
    }
    return why;
  }

  #peerOf(id: PeerId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = {
        address: null,
        link: null,
        incarnation: null,
        dialing: false,
        redialMs: this.#limits.redialMsMin,
        redial: null,
        farewell: null,
      };
      this.#peers.set(id, peer);
    }
    return peer;
  }

  #setAddress(id: PeerId, peer: Peer, address: string): void {
    if (peer.address === address) return;
    peer.address = address;
    cancelFarewell(peer);
    // It may have greeted before its row was known here.
    if (peer.link !== null && this.#objectionTo(peer.link.socket, id) !== null) {
      peer.link.terminate();
    }
    this.#dialPeer(id, peer);
  }

  /** The peer left the cluster. An open connection may carry its last messages for a while, unless its node is known to be demoted. */
  #removeAddress(id: PeerId, peer: Peer): void {
    peer.address = null;
    if (peer.link !== null && this.#objection(peer.link.socket, id) !== null) peer.link.terminate();
    peer.farewell = setTimeout(() => {
      peer.farewell = null;
      peer.link?.terminate();
    }, this.#limits.lingerMsMax);
    cancelRedial(peer);
    this.#sender.forget(id);
    this.#forgetStranger(id, peer);
  }

  /** A peer without an address is known only as long as it is connected. */
  #forgetStranger(id: PeerId, peer: Peer): void {
    if (peer.address !== null || peer.link !== null || peer.dialing) return;
    cancelFarewell(peer);
    this.#peers.delete(id);
  }

  /** Counts a socket until it closes, so that close() finds it. */
  #own(socket: WebSocket): void {
    this.#sockets.add(socket);
    socket.once("close", () => this.#sockets.delete(socket));
    socket.on("error", (error) => {
      this.#log.debug({ error: errorMessage(error) }, "raft connection");
      socket.terminate();
    });
  }

  #scheduleDial(id: PeerId, peer: Peer): void {
    if (this.#over || peer.address === null || peer.dialing || peer.redial !== null) return;
    peer.redial = setTimeout(() => {
      peer.redial = null;
      this.#dialPeer(id, peer);
    }, peer.redialMs);
    peer.redialMs = Math.min(peer.redialMs * 2, this.#limits.redialMsMax);
  }

  #dialPeer(id: PeerId, peer: Peer): void {
    if (this.#over || peer.dialing || peer.link !== null || peer.address === null) return;
    const { address } = peer;
    peer.dialing = true;
    const failed = (why: string): void => {
      peer.dialing = false;
      this.#log.debug({ peer: id, address, error: why }, "raft dial failed");
      this.#scheduleDial(id, peer);
    };
    this.#dial(address).then(
      (socket) => {
        // Changes that came meanwhile count: a connection from the other end, another address, the end.
        if (this.#over || peer.link !== null || peer.address !== address) {
          peer.dialing = false;
          socket.terminate();
          return this.#dialPeer(id, peer);
        }
        this.#own(socket);
        greet(socket, this.#greeter, id, (outcome) => {
          if ("refused" in outcome) return failed(outcome.refused);
          peer.dialing = false;
          if (!this.#over) this.#adopt(socket, outcome, this.#self);
        });
      },
      (error: unknown) => failed(errorMessage(error)),
    );
  }

  /** Takes a greeted connection into use, unless an equal one is kept. */
  #adopt(socket: WebSocket, greeted: HandshakeResult, dialer: PeerId): void {
    const id = greeted.peer;
    const peer = this.#peerOf(id);
    const link = this.#linkOf(socket, greeted, dialer, peer);
    const before = peer.link;
    const isNewLife = peer.incarnation !== null && peer.incarnation !== link.incarnation;
    peer.incarnation = link.incarnation;
    if (before !== null && !isNewLife && this.#isKept(before, link)) {
      link.replace();
      return;
    }
    peer.link = link;
    cancelRedial(peer);
    if (before !== null && isNewLife) {
      before.terminate();
      this.#closed(id);
    } else before?.replace();
    this.#sender.connected(id, link);
  }

  /** When both dialed at once, both ends keep the connection of the one whose name is first; else the newer one. */
  #isKept(before: RaftLink, link: RaftLink): boolean {
    const [preferred] = [this.#self, link.peer].sort();
    return before.dialer !== link.dialer && before.dialer === preferred;
  }

  #linkOf(socket: WebSocket, greeted: HandshakeResult, dialer: PeerId, peer: Peer): RaftLink {
    const link: RaftLink = new RaftLink(socket, greeted, dialer, this.#limits, this.#log, {
      message: (message) => {
        if (link.incarnation !== peer.incarnation || this.#over) return;
        // The certificate says that it is a manager; the frame must be of the peer that opened it.
        if (message.from === link.peer && message.to === this.#self) this.#receive(message);
      },
      frame: (frame) => {
        if (link.incarnation === peer.incarnation && !this.#over) this.#takeFrame(link, frame);
      },
      closed: (replaced) => {
        if (peer.link === link) this.#linkClosed(link, peer, replaced);
      },
    });
    return link;
  }

  #linkClosed(link: RaftLink, peer: Peer, replaced: boolean): void {
    peer.link = null;
    this.#sender.disconnected(link.peer);
    const { redialMsMin, redialMsMax } = this.#limits;
    if (performance.now() - link.openedAt >= redialMsMax) peer.redialMs = redialMsMin;
    if (this.#over) return;
    this.#scheduleDial(link.peer, peer);
    if (!replaced) this.#closed(link.peer);
    this.#forgetStranger(link.peer, peer);
  }

  #takeFrame(link: RaftLink, frame: LinkFrame): void {
    switch (frame.kind) {
      case "offer":
        this.#receiver.offer(link.peer, link.incarnation, frame, link);
        break;
      case "chunk":
        this.#receiver.chunk(link.incarnation, frame, link);
        break;
      case "have":
        this.#sender.have(link.peer, frame, link);
        break;
      case "hello":
        this.#log.warn({ peer: link.peer }, "raft connection closed: a second greeting");
        link.terminate();
        break;
      default:
        frame satisfies never;
    }
  }

  /** The messages by receiver; snapshots go their own way. */
  #batchesOf(messages: readonly Message[]): ReadonlyMap<PeerId, Message[]> {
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
  if (peer.redial !== null) clearTimeout(peer.redial);
  peer.redial = null;
}

function cancelFarewell(peer: Peer): void {
  if (peer.farewell !== null) clearTimeout(peer.farewell);
  peer.farewell = null;
}
