/**
 * The connection-level frames between two managers, for the handshake and for chunked snapshot
 * transfers.
 */
import type { Membership, PeerId } from "../raft/types.ts";
import { ByteReader, ByteWriter } from "./bytes.ts";
import { raftSnapshotBytesMax, raftSnapshotChunkBytesMax } from "./limits.ts";
import { frameTypes, readMembership, readPeer, writeMembership } from "./raft-frames.ts";

/**
 * A handshake frame. The dialer sends a nonce, the listener echoes it with its own nonce, and the
 * dialer echoes that one. Each side then knows that the other is alive, and which process
 * incarnation it is.
 */
export interface Hello {
  readonly kind: "hello";
  readonly versionMin: number;
  readonly versionMax: number;
  readonly from: PeerId;
  /** The peer that the sender expects at the other end. */
  readonly to: PeerId;
  /** A random value that changes each time the process starts. */
  readonly incarnation: string;
  /** A random value for each side of each connection. */
  readonly nonce: string;
  /** The other side's nonce. It is empty in the first frame. */
  readonly echo: string;
}
/** Offers a snapshot to a peer, which replies with the number of bytes that it already has. */
export interface Offer {
  readonly kind: "offer";
  /**
   * The sequence number of this transfer within the sender's process. Chunks and replies refer to
   * it.
   */
  readonly transfer: number;
  /** The sender's term, which is used for the resulting snapshot message. */
  readonly term: number;
  readonly index: number;
  readonly snapshotTerm: number;
  readonly bytes: number;
  /**
   * The CRC-32C of the data. With the index, term and length it identifies the content, so that
   * another leader can resume the transfer.
   */
  readonly checksum: number;
  readonly membership: Membership;
}
export interface Chunk {
  readonly kind: "chunk";
  readonly transfer: number;
  readonly offset: number;
  /** A view into the frame's buffer. Copy it to keep it. */
  readonly data: Uint8Array;
}
/**
 * The reply to an offer and to each chunk. The state `whole` means that all data has arrived and
 * the checksum matches.
 */
export interface SnapshotProgress {
  readonly kind: "have";
  readonly transfer: number;
  readonly bytes: number;
  readonly state: "part" | "whole" | "refused";
}
export type LinkFrame = Hello | Offer | Chunk | SnapshotProgress;

/** The magic number "SHRF", which identifies a Shoal Raft handshake. */
const magic = 0x53_48_52_46;
const progressStates: readonly SnapshotProgress["state"][] = ["part", "whole", "refused"];
const writer = new ByteWriter();

/** Encodes one frame. */
export function encodeLinkFrame(frame: LinkFrame): Uint8Array {
  const pieces = encodeLinkPieces(frame);
  return pieces.length === 1 ? (pieces[0] as Uint8Array) : Buffer.concat(pieces);
}

/** Encodes one frame as a list of buffers, so that snapshot data is not copied. */
export function encodeLinkPieces(frame: LinkFrame): readonly Uint8Array[] {
  writer.reset();
  writer.u8(frameTypes[frame.kind]);
  switch (frame.kind) {
    case "hello":
      writer.u32(magic);
      writer.u16(frame.versionMin);
      writer.u16(frame.versionMax);
      for (const text of [frame.from, frame.to, frame.incarnation, frame.nonce, frame.echo]) {
        writer.text(text);
      }
      break;
    case "offer":
      for (const value of [frame.transfer, frame.term, frame.index, frame.snapshotTerm]) {
        writer.u53(value);
      }
      writer.u53(frame.bytes);
      writer.u32(frame.checksum);
      writeMembership(writer, frame.membership);
      break;
    case "chunk":
      writer.u53(frame.transfer);
      writer.u53(frame.offset);
      writer.u32(frame.data.byteLength);
      writer.block(frame.data);
      break;
    case "have":
      writer.u53(frame.transfer);
      writer.u53(frame.bytes);
      writer.u8(progressStates.indexOf(frame.state));
      break;
    default:
      frame satisfies never;
  }
  return writer.finish();
}

/**
 * Decodes a connection-level frame, or returns null for a frame of Raft messages. Throws
 * ShoalError("invalid") if it is malformed. Trailing bytes from a newer version are ignored.
 */
export function decodeLinkFrame(bytes: Uint8Array): LinkFrame | null {
  const reader = new ByteReader(bytes, "a raft frame");
  const type = reader.u8("type");
  switch (type) {
    case frameTypes.messages:
      return null;
    case frameTypes.hello:
      return readHello(reader);
    case frameTypes.offer:
      return readOffer(reader);
    case frameTypes.chunk:
      return readChunk(reader);
    case frameTypes.have:
      return readSnapshotProgress(reader);
    default:
      return reader.fail(`frame type ${type} is unknown to this version`);
  }
}

function readHello(reader: ByteReader): Hello {
  if (reader.u32("mark") !== magic) reader.fail("it is not a manager handshake");
  const versionMin = reader.u16("oldest version");
  const versionMax = reader.u16("newest version");
  if (versionMin > versionMax)
    reader.fail(`invalid range of versions ${versionMin} to ${versionMax}`);
  return {
    kind: "hello",
    versionMin,
    versionMax,
    from: readPeer(reader, "sender"),
    to: readPeer(reader, "receiver"),
    incarnation: reader.text("incarnation"),
    nonce: reader.text("nonce"),
    echo: reader.text("echo"),
  };
}

function readOffer(reader: ByteReader): Offer {
  const offer: Offer = {
    kind: "offer",
    transfer: reader.u53("transfer"),
    term: reader.u53("term"),
    index: reader.u53("index"),
    snapshotTerm: reader.u53("snapshot term"),
    bytes: reader.u53("bytes"),
    checksum: reader.u32("checksum"),
    membership: readMembership(reader),
  };
  if (offer.bytes > raftSnapshotBytesMax) {
    reader.fail(`a snapshot of ${offer.bytes} bytes; the maximum is ${raftSnapshotBytesMax}`);
  }
  if (offer.snapshotTerm > offer.term)
    reader.fail("the snapshot's term is later than its sender's");
  return offer;
}

function readChunk(reader: ByteReader): Chunk {
  const transfer = reader.u53("transfer");
  const offset = reader.u53("offset");
  const length = reader.u32("length");
  if (length === 0 || length > raftSnapshotChunkBytesMax) {
    reader.fail(`a chunk of ${length} bytes; expected 1 to ${raftSnapshotChunkBytesMax}`);
  }
  return { kind: "chunk", transfer, offset, data: reader.view(length, "data") };
}

function readSnapshotProgress(reader: ByteReader): SnapshotProgress {
  const transfer = reader.u53("transfer");
  const bytes = reader.u53("bytes");
  const state = progressStates[reader.u8("state")] ?? reader.fail("unknown state of a snapshot");
  return { kind: "have", transfer, bytes, state };
}
