/** The protocol by which a follower carries its nodes' sessions to the leader, over one mutual-TLS websocket. */
import type { NodeRole } from "../model/node.ts";

/** The node behind a stream, as the follower saw it: by its certificate and the address that it connected from. */
export interface RelayedPeer {
  readonly nodeId: string;
  readonly role: NodeRole;
  readonly address: string;
}

/** A stream is one session. The follower opens and numbers the streams; either end closes them. */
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

/** One websocket message. A batch without frames is a keepalive. */
export interface RelayBatch {
  readonly frames: readonly RelayFrame[];
  /** Total size of the frames that the sender has processed. It opens the other end's send window. */
  readonly acknowledgedBytes: number;
}
