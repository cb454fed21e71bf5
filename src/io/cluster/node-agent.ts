/** An HTTPS agent that keeps a connection to each of a limited number of nodes. */
import { Agent, type RequestOptions } from "node:https";
import type { Duplex } from "node:stream";

/** The connections to further nodes are closed after each request, because each takes memory. */
const keptNodesMax = 32;
/** TCP keepalives find a host that has lost power, and keep the mapping of a NAT. */
const probeAfterMs = 20_000;

export interface NodeRequestOptions extends RequestOptions {
  readonly nodeId?: string;
}

export class NodeAgent extends Agent {
  constructor(idleMs: number) {
    super({
      keepAlive: true,
      keepAliveMsecs: probeAfterMs,
      timeout: idleMs,
      maxFreeSockets: 1,
      // A resumed session would skip the check of the server's identity.
      maxCachedSessions: 0,
    });
  }

  /** Only a handshake checks the server's identity, so a connection serves one node's requests. */
  override getName(options: NodeRequestOptions = {}): string {
    return `${super.getName(options)}:${options.nodeId}`;
  }

  override keepSocketAlive(socket: Duplex): unknown {
    return Object.keys(this.freeSockets).length < keptNodesMax && super.keepSocketAlive(socket);
  }
}
