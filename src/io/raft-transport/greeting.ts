/**
 * The handshake between two managers on a new Raft connection. It exchanges their IDs, their
 * incarnations and the wire versions that they support. After three messages, each side has seen
 * its own nonce echoed. That proves that the peer is alive and rules out delayed data from an
 * earlier incarnation.
 */
import { randomUUID } from "node:crypto";
import type { RawData, WebSocket } from "ws";
import { errorMessage } from "../../lib/errors.ts";
import type { PeerId } from "../../raft/types.ts";
import { decodeLinkFrame, encodeLinkFrame, type Hello } from "../../wire/raft-link.ts";
import type { PeerValidator } from "./identity.ts";
import type { RaftTransportLimits } from "./limits.ts";

export interface HandshakeResult {
  readonly peer: PeerId;
  /** Identifies the current run of the peer's process. */
  readonly incarnation: string;
  /** The newest wire version that both sides support. */
  readonly version: number;
}
export interface LocalPeer {
  readonly id: PeerId;
  readonly incarnation: string;
  readonly limits: RaftTransportLimits;
  readonly validatePeer: PeerValidator;
}

/** The close code for a rejected handshake. The close reason has the details. */
const refusedCode = 4000;
/**
 * A WebSocket close reason is limited to 123 bytes, and a truncated character can take up to three.
 */
const reasonBytesMax = 120;

/**
 * Performs the handshake on an open socket. `expectedPeer` is the peer that was dialed, or null for
 * an incoming connection. Calls `onDone` exactly once, before any later frame is read, with either
 * the peer or the reason why the connection was closed.
 */
export function performHandshake(
  socket: WebSocket,
  self: LocalPeer,
  expectedPeer: PeerId | null,
  onDone: (outcome: HandshakeResult | { readonly refused: string }) => void,
): void {
  const nonce = randomUUID();
  let firstHello: Hello | null = null;
  let isDone = false;
  const waitMs = Math.round(self.limits.greetingMsMax * self.limits.timeoutFactor());
  const timeout = setTimeout(() => {
    socket.terminate();
    finish({ refused: `the handshake timed out after ${waitMs} ms` });
  }, waitMs);

  function finish(outcome: HandshakeResult | { readonly refused: string }): void {
    if (isDone) return;
    isDone = true;
    socket.off("message", onMessage);
    onDone(outcome);
  }

  function refuse(reason: string): void {
    // If the peer does not respond to the close, the timeout terminates the socket.
    socket.close(refusedCode, truncateReason(reason));
    finish({ refused: reason });
  }

  function sendHello(to: PeerId, echo: string): void {
    const { versionMin, versionMax } = self.limits;
    const { id: from, incarnation } = self;
    const hello: Hello = {
      kind: "hello",
      versionMin,
      versionMax,
      from,
      to,
      incarnation,
      nonce,
      echo,
    };
    socket.send(encodeLinkFrame(hello));
  }

  function onMessage(data: RawData): void {
    let hello: Hello;
    try {
      const frame = decodeLinkFrame(data as Buffer);
      if (frame?.kind !== "hello") {
        refuse("the first frame is not a hello message");
        return;
      }
      hello = frame;
    } catch (error) {
      refuse(errorMessage(error));
      return;
    }
    const reason =
      validateHello(hello, self, expectedPeer, firstHello) ?? self.validatePeer(socket, hello.from);
    if (reason !== null) {
      refuse(reason);
      return;
    }
    const isInitialHello = expectedPeer === null && firstHello === null;
    if (!isInitialHello && hello.echo !== nonce) {
      refuse("the hello message echoes the nonce of another connection");
      return;
    }
    if (isInitialHello || expectedPeer !== null) sendHello(hello.from, hello.nonce);
    firstHello ??= hello;
    if (isInitialHello) return;
    clearTimeout(timeout);
    const version = Math.min(hello.versionMax, self.limits.versionMax);
    finish({ peer: hello.from, incarnation: hello.incarnation, version });
  }

  socket.on("message", onMessage);
  socket.once("close", (code, reason) => {
    clearTimeout(timeout);
    finish({ refused: reason.toString() || `connection closed (${code})` });
  });
  if (expectedPeer !== null) sendHello(expectedPeer, "");
}

/** Validates a hello message. Returns the reason to reject it, or null. */
function validateHello(
  hello: Hello,
  self: LocalPeer,
  expectedPeer: PeerId | null,
  firstHello: Hello | null,
): string | null {
  const { versionMin, versionMax } = self.limits;
  if (hello.to !== self.id)
    return `the hello message is addressed to ${hello.to}, but reached ${self.id}`;
  if (hello.from === self.id) return "the manager connected to itself";
  if (expectedPeer !== null && hello.from !== expectedPeer)
    return `the dialed address belongs to a different peer, ${hello.from}`;
  if (
    firstHello !== null &&
    (hello.from !== firstHello.from || hello.incarnation !== firstHello.incarnation)
  ) {
    return "the peer's identity changed during the handshake";
  }
  if (hello.versionMax < versionMin || hello.versionMin > versionMax) {
    return `the peer supports raft wire versions ${hello.versionMin} to ${hello.versionMax}, but this manager supports ${versionMin} to ${versionMax}: upgrade the older one`;
  }
  return null;
}

/**
 * Truncates a close reason by bytes, because it may contain multi-byte characters from the peer.
 */
function truncateReason(reason: string): string {
  return Buffer.from(reason).subarray(0, reasonBytesMax).toString();
}
