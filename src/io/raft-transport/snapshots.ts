/**
 * Transfers snapshots in chunks. The sender makes an offer and then sends chunks within a window
 * that adapts to how quickly the peer acknowledges them. A transfer resumes after a lost
 * connection, and the whole snapshot is verified before it is delivered.
 */
import { crc32c } from "../../lib/crc32c.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Message, PeerId, Snapshot } from "../../raft/types.ts";
import { raftSnapshotBytesMax } from "../../wire/limits.ts";
import type { Chunk, LinkFrame, Offer, SnapshotProgress } from "../../wire/raft-link.ts";
import type { RaftTransportLimits } from "./limits.ts";

export type SnapshotMessage = Extract<Message, { kind: "snapshot" }>;
/** A connection on which frames are sent. Connections are compared by object identity. */
export interface SnapshotConnection {
  sendFrame(frame: LinkFrame): void;
  readonly buffered: number;
}

interface OutgoingTransfer {
  message: SnapshotMessage;
  readonly transfer: number;
  checksum: number | null;
  connection: SnapshotConnection | null;
  /** Whether the peer has responded to the offer on the current connection. */
  isOfferAccepted: boolean;
  acknowledgedBytes: number;
  sentBytes: number;
  windowBytes: number;
  /** The unacknowledged chunks, each with its end offset and the time when it was sent. */
  inFlight: { readonly end: number; readonly atMs: number }[];
  readonly stallTimer: NodeJS.Timeout;
}
/** The number of bytes to checksum in one turn of the event loop, which takes about 5 ms. */
const checksumSliceBytes: number = 4 * 1024 * 1024;

/** Sends snapshots, at most one to each peer at a time. A newer snapshot replaces an older one. */
export class SnapshotSender {
  readonly #limits: RaftTransportLimits;
  readonly #log: Log;
  readonly #report: (peer: PeerId, ok: boolean) => void;
  readonly #checksums = new WeakMap<Snapshot, number>();
  readonly #outgoing = new Map<PeerId, OutgoingTransfer>();
  #lastTransferId = 0;

  /** `report` receives the result of each transfer. It is always called asynchronously. */
  constructor(limits: RaftTransportLimits, log: Log, report: (peer: PeerId, ok: boolean) => void) {
    this.#limits = limits;
    this.#log = log;
    this.#report = report;
  }

  /**
   * Sends `message` to its peer over the given connection, or over a later connection if one is
   * established before the timeout.
   */
  start(message: SnapshotMessage, connection: SnapshotConnection | null): void {
    const peer = message.to;
    const existing = this.#outgoing.get(peer);
    if (existing?.message.snapshot === message.snapshot) {
      existing.message = message;
      return;
    }
    if (existing !== undefined) this.#drop(peer, existing);
    this.#lastTransferId += 1;
    const outgoing: OutgoingTransfer = {
      message,
      transfer: this.#lastTransferId,
      checksum: this.#checksums.get(message.snapshot) ?? null,
      connection,
      isOfferAccepted: false,
      acknowledgedBytes: 0,
      sentBytes: 0,
      windowBytes: this.#limits.snapshotWindowBytesMin,
      inFlight: [],
      stallTimer: setTimeout(() => {
        this.#log.info({ peer, acknowledged: outgoing.acknowledgedBytes }, "raft snapshot stalled");
        this.#finish(peer, outgoing, false);
      }, this.#limits.snapshotStallMsMax),
    };
    this.#outgoing.set(peer, outgoing);
    const bytes = message.snapshot.data.byteLength;
    if (bytes > raftSnapshotBytesMax) {
      this.#log.error({ peer, bytes, most: raftSnapshotBytesMax }, "raft snapshot is too large");
      this.#finish(peer, outgoing, false);
    } else if (outgoing.checksum === null) this.#computeChecksum(peer, outgoing, 0, 0);
    else this.#offer(outgoing);
  }

  /** Resumes the transfer to `peer` on a new connection. */
  connected(peer: PeerId, connection: SnapshotConnection): void {
    const outgoing = this.#outgoing.get(peer);
    if (outgoing === undefined) return;
    outgoing.connection = connection;
    this.#offer(outgoing);
  }

  disconnected(peer: PeerId): void {
    const outgoing = this.#outgoing.get(peer);
    if (outgoing === undefined) return;
    outgoing.connection = null;
    outgoing.isOfferAccepted = false;
  }

  /** Handles a progress report that the peer sent over the given connection. */
  handleProgress(peer: PeerId, progress: SnapshotProgress, connection: SnapshotConnection): void {
    const outgoing = this.#outgoing.get(peer);
    if (outgoing?.transfer !== progress.transfer || outgoing.connection !== connection) return;
    const { byteLength } = outgoing.message.snapshot.data;
    const isFirst = !outgoing.isOfferAccepted;
    const bytesMax = isFirst ? byteLength : outgoing.sentBytes;
    const isPlausible =
      progress.bytes <= bytesMax && (isFirst || progress.bytes >= outgoing.acknowledgedBytes);
    if (progress.state === "refused" || !isPlausible) {
      this.#log.warn(
        { peer, bytes: progress.bytes, state: progress.state },
        "raft snapshot refused",
      );
      this.#finish(peer, outgoing, false);
      return;
    }
    if (progress.state === "whole") {
      this.#finish(peer, outgoing, true);
      return;
    }
    if (isFirst) {
      outgoing.isOfferAccepted = true;
      outgoing.sentBytes = progress.bytes;
      outgoing.inFlight = [];
    } else this.#adjustWindow(outgoing, progress.bytes);
    // Only progress resets the stall timer, so a peer that responds without accepting data also
    // times out.
    if (progress.bytes !== outgoing.acknowledgedBytes) outgoing.stallTimer.refresh();
    outgoing.acknowledgedBytes = progress.bytes;
    this.#sendChunks(outgoing, connection);
  }

  /** Aborts the transfer to a peer that has left the cluster. */
  abort(peer: PeerId): void {
    const outgoing = this.#outgoing.get(peer);
    if (outgoing !== undefined) this.#finish(peer, outgoing, false);
  }

  close(): void {
    for (const [peer, outgoing] of this.#outgoing) this.#drop(peer, outgoing);
  }

  /**
   * Computes the checksum one slice per turn of the event loop, so that heartbeats are not delayed.
   */
  #computeChecksum(peer: PeerId, outgoing: OutgoingTransfer, start: number, seed: number): void {
    if (this.#outgoing.get(peer) !== outgoing) return;
    const { snapshot } = outgoing.message;
    const end = Math.min(start + checksumSliceBytes, snapshot.data.byteLength);
    const checksum = crc32c(snapshot.data.subarray(start, end), seed);
    if (end < snapshot.data.byteLength) {
      setImmediate(() => this.#computeChecksum(peer, outgoing, end, checksum));
      return;
    }
    this.#checksums.set(snapshot, checksum);
    outgoing.checksum = checksum;
    this.#offer(outgoing);
  }

  #offer(outgoing: OutgoingTransfer): void {
    outgoing.isOfferAccepted = false;
    const { message, transfer, checksum, connection } = outgoing;
    if (checksum === null || connection === null) return;
    const { index, term, membership, data } = message.snapshot;
    connection.sendFrame({
      kind: "offer",
      transfer,
      term: message.term,
      index,
      snapshotTerm: term,
      bytes: data.byteLength,
      checksum,
      membership,
    });
  }

  /**
   * Grows the window while acknowledgements are fast, and shrinks it otherwise. This limits the
   * amount of snapshot data that a heartbeat must wait behind, even on a slow link.
   */
  #adjustWindow(outgoing: OutgoingTransfer, acknowledged: number): void {
    const { snapshotAckMsGoal, snapshotWindowBytesMin, snapshotWindowBytesMax } = this.#limits;
    const now = performance.now();
    while (outgoing.inFlight.length > 0) {
      const [oldest] = outgoing.inFlight;
      if (oldest === undefined || oldest.end > acknowledged) break;
      outgoing.inFlight.shift();
      const isFastAck = now - oldest.atMs <= snapshotAckMsGoal;
      const next = isFastAck ? outgoing.windowBytes * 2 : outgoing.windowBytes / 2;
      outgoing.windowBytes = Math.max(
        snapshotWindowBytesMin,
        Math.min(Math.floor(next), snapshotWindowBytesMax),
      );
    }
  }

  #sendChunks(outgoing: OutgoingTransfer, connection: SnapshotConnection): void {
    const { data } = outgoing.message.snapshot;
    while (outgoing.sentBytes < data.byteLength) {
      const inFlightBytes = outgoing.sentBytes - outgoing.acknowledgedBytes;
      const availableBytes = outgoing.windowBytes - inFlightBytes;
      if (availableBytes <= 0) return;
      // If the socket is backed up, keep only one chunk in flight. Its acknowledgement triggers the
      // next.
      if (inFlightBytes > 0 && connection.buffered > this.#limits.snapshotChunkBytesMax) return;
      const length = Math.min(
        availableBytes,
        this.#limits.snapshotChunkBytesMax,
        data.byteLength - outgoing.sentBytes,
      );
      const offset = outgoing.sentBytes;
      outgoing.sentBytes += length;
      outgoing.inFlight.push({ end: outgoing.sentBytes, atMs: performance.now() });
      const chunkData = data.subarray(offset, outgoing.sentBytes);
      connection.sendFrame({ kind: "chunk", transfer: outgoing.transfer, offset, data: chunkData });
    }
  }

  #finish(peer: PeerId, outgoing: OutgoingTransfer, ok: boolean): void {
    if (this.#outgoing.get(peer) !== outgoing) return;
    this.#drop(peer, outgoing);
    queueMicrotask(() => this.#report(peer, ok));
  }

  #drop(peer: PeerId, outgoing: OutgoingTransfer): void {
    clearTimeout(outgoing.stallTimer);
    this.#outgoing.delete(peer);
  }
}

interface PartialSnapshot {
  offer: Offer;
  from: PeerId;
  connection: SnapshotConnection;
  readonly bytes: Uint8Array;
  receivedBytes: number;
  checksum: number;
  readonly expiryTimer: NodeJS.Timeout;
}

/**
 * Receives one snapshot at a time. A partial snapshot is kept so that the same sender, or another
 * with identical content, can resume it.
 */
export class SnapshotReceiver {
  readonly #self: PeerId;
  readonly #limits: RaftTransportLimits;
  readonly #log: Log;
  readonly #deliver: (message: SnapshotMessage) => void;
  #partial: PartialSnapshot | null = null;
  /** The last transfer that was delivered. Its sender may not have received the acknowledgement. */
  #lastDelivered: { readonly incarnation: string; readonly transfer: number } | null = null;

  constructor(
    self: PeerId,
    limits: RaftTransportLimits,
    log: Log,
    deliver: (message: SnapshotMessage) => void,
  ) {
    this.#self = self;
    this.#limits = limits;
    this.#log = log;
    this.#deliver = deliver;
  }

  /** The size of the buffer for the incomplete snapshot. */
  get heldBytes(): number {
    return this.#partial?.bytes.byteLength ?? 0;
  }

  offer(from: PeerId, incarnation: string, offer: Offer, connection: SnapshotConnection): void {
    const lastDelivered = this.#lastDelivered;
    if (lastDelivered?.incarnation === incarnation && lastDelivered.transfer === offer.transfer) {
      sendProgress(connection, offer.transfer, offer.bytes, "whole");
      return;
    }
    const partial = this.#partial;
    if (partial !== null && isSameContent(partial.offer, offer)) {
      partial.offer = offer;
      partial.from = from;
      partial.connection = connection;
    } else if (partial !== null && partial.offer.term > offer.term) {
      // An older leader must not displace a newer leader's transfer.
      sendProgress(connection, offer.transfer, 0, "refused");
      return;
    } else if (!this.#begin(from, offer, connection)) {
      sendProgress(connection, offer.transfer, 0, "refused");
      return;
    }
    if (!this.#finish(incarnation))
      sendProgress(connection, offer.transfer, this.#partial?.receivedBytes ?? 0, "part");
  }

  chunk(incarnation: string, chunk: Chunk, connection: SnapshotConnection): void {
    const partial = this.#partial;
    if (partial?.connection !== connection || partial.offer.transfer !== chunk.transfer) {
      // The chunk belongs to an offer that has been replaced.
      sendProgress(connection, chunk.transfer, 0, "refused");
      return;
    }
    const end = chunk.offset + chunk.data.byteLength;
    if (chunk.offset !== partial.receivedBytes || end > partial.offer.bytes) {
      this.drop();
      sendProgress(connection, chunk.transfer, 0, "refused");
      return;
    }
    partial.bytes.set(chunk.data, chunk.offset);
    partial.checksum = crc32c(chunk.data, partial.checksum);
    partial.receivedBytes = end;
    partial.expiryTimer.refresh();
    if (!this.#finish(incarnation))
      sendProgress(connection, chunk.transfer, partial.receivedBytes, "part");
  }

  /** Discards the incomplete snapshot. */
  drop(): void {
    if (this.#partial !== null) clearTimeout(this.#partial.expiryTimer);
    this.#partial = null;
  }

  #begin(from: PeerId, offer: Offer, connection: SnapshotConnection): boolean {
    this.drop();
    let bytes: Uint8Array;
    try {
      // The kernel allocates pages only when they are written, so an offer alone uses no memory.
      bytes = new Uint8Array(offer.bytes);
    } catch (error) {
      const text = errorMessage(error);
      this.#log.error(
        { from, bytes: offer.bytes, error: text },
        "failed to allocate memory for a raft snapshot",
      );
      return false;
    }
    const expiryTimer = setTimeout(() => this.drop(), this.#limits.snapshotPartMsMax);
    this.#partial = { offer, from, connection, bytes, receivedBytes: 0, checksum: 0, expiryTimer };
    return true;
  }

  /**
   * Verifies and delivers the snapshot once all bytes have arrived. Returns false if it is still
   * incomplete.
   */
  #finish(incarnation: string): boolean {
    const partial = this.#partial;
    if (partial === null || partial.receivedBytes < partial.offer.bytes) return false;
    this.drop();
    const { offer, from, connection, bytes } = partial;
    if (partial.checksum !== offer.checksum) {
      this.#log.warn({ from, index: offer.index }, "raft snapshot refused: its checksum is wrong");
      sendProgress(connection, offer.transfer, 0, "refused");
      return true;
    }
    this.#lastDelivered = { incarnation, transfer: offer.transfer };
    const { index, snapshotTerm, membership } = offer;
    this.#deliver({
      kind: "snapshot",
      from,
      to: this.#self,
      term: offer.term,
      snapshot: { index, term: snapshotTerm, membership, data: bytes },
    });
    sendProgress(connection, offer.transfer, offer.bytes, "whole");
    return true;
  }
}

function isSameContent(first: Offer, second: Offer): boolean {
  return (
    first.index === second.index &&
    first.snapshotTerm === second.snapshotTerm &&
    first.bytes === second.bytes &&
    first.checksum === second.checksum
  );
}

function sendProgress(
  connection: SnapshotConnection,
  transfer: number,
  bytes: number,
  state: SnapshotProgress["state"],
): void {
  connection.sendFrame({ kind: "have", transfer, bytes, state });
}
