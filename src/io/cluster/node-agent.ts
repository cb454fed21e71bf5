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

type IdentityCheck = NonNullable<RequestOptions["checkServerIdentity"]>;

export class NodeAgent extends Agent {
  readonly #requireNode: (nodeId: string) => IdentityCheck;

  constructor(idleMs: number, requireNode: (nodeId: string) => IdentityCheck) {
    super({
      // Node.js keeps no connection that a request's own function has checked, unless the agent has one.
      checkServerIdentity: () => new Error("the request names no node"),
      keepAlive: true,
      keepAliveMsecs: probeAfterMs,
      timeout: idleMs,
      maxFreeSockets: 1,
      // A resumed session would skip the check of the server's identity.
      maxCachedSessions: 0,
    });
    this.#requireNode = requireNode;
  }

  override createConnection(
    options: NodeRequestOptions,
    callback?: Parameters<Agent["createConnection"]>[1],
  ): Duplex | null | undefined {
    const { nodeId } = options;
    const check = nodeId !== undefined && { checkServerIdentity: this.#requireNode(nodeId) };
    return super.createConnection({ ...options, ...check }, callback);
  }

  /** Only a handshake checks the server's identity, so a connection serves one node's requests. */
  override getName(options: NodeRequestOptions = {}): string {
    return `${super.getName(options)}:${options.nodeId}`;
  }

  override keepSocketAlive(socket: Duplex): unknown {
    return Object.keys(this.freeSockets).length < keptNodesMax && super.keepSocketAlive(socket);
  }
}
