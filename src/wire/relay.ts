/**
 * The protocol by which a follower relays its nodes' sessions to the leader, over one mutual-TLS
 * WebSocket.
 */
import type { NodeRole } from "../model/node.ts";

/**
 * The node of a relayed stream, as identified by the follower from its certificate and source
 * address.
 */
export interface RelayedPeer {
  readonly nodeId: string;
  readonly role: NodeRole;
  readonly address: string;
}

/**
 * Each stream is one session. The follower opens and numbers streams, and either side can close
 * them.
 */
export type RelayFrame =
  | { readonly kind: "open"; readonly stream: number; readonly peer: RelayedPeer }
  /** An encoded session message, or a chunk of one. */
  | {
      readonly kind: "data";
      readonly stream: number;
      readonly bytes: Uint8Array;
      readonly isLast: boolean;
    }
  | { readonly kind: "close"; readonly stream: number; readonly reason: string };

/** One WebSocket message. A batch without frames is a keepalive. */
export interface RelayBatch {
  readonly frames: readonly RelayFrame[];
  /**
   * The total size of the frames that the sender has processed. It advances the other side's send
   * window.
   */
  readonly acknowledgedBytes: number;
  /** The time on the sender's monotonic clock. Earlier releases do not send it. */
  readonly sentAtMs?: number;
  /** The last `sentAtMs` that the sender received, plus the time since then. */
  readonly echoMs?: number;
  /** True if the sender counts Raft messages as keepalives. Earlier releases do not. */
  readonly countsRaft?: boolean;
  /** True if the sender expects fewer keepalives while there is no stream. Earlier releases do not. */
  readonly restsUnused?: boolean;
}
