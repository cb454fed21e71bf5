/**
 * Checks that the certificate on a Raft connection belongs to the peer that the other side claims
 * to be.
 */
import type { TLSSocket } from "node:tls";
import type { WebSocket } from "ws";
import type { PeerId } from "../../raft/types.ts";
import { getPeerIdentity } from "../cluster/listener.ts";

/**
 * Returns the reason why the other end of `socket` cannot be `peer`, or null if it can. It is
 * called at each handshake, and again when the identity of `peer` becomes known.
 */
export type PeerValidator = (socket: WebSocket, peer: PeerId) => string | null;

/**
 * Creates a check that passes the node ID from the peer's certificate to `checkNode`. A connection
 * without a certificate is rejected.
 */
export function createCertificateValidator(
  checkNode: (nodeId: string, peer: PeerId) => string | null,
): PeerValidator {
  return (socket, peer) => {
    const nodeId = certificateNodeId(socket);
    return nodeId === null ? "the connection has no certificate" : checkNode(nodeId, peer);
  };
}

/**
 * Returns the node ID from the certificate that the TLS handshake verified. The ws library does not
 * expose its socket publicly.
 */
function certificateNodeId(socket: WebSocket): string | null {
  const tlsSocket = (socket as unknown as { readonly _socket?: Partial<TLSSocket> | null })._socket;
  if (typeof tlsSocket?.getPeerCertificate !== "function") return null;
  return getPeerIdentity(tlsSocket as TLSSocket)?.nodeId ?? null;
}
