/**
 * Authorizes requests on the cluster port. If a peer loses its rights, its open connections are
 * closed.
 */
import type { Duplex } from "node:stream";
import { ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Identity } from "../../wire/authority.ts";

/**
 * The right that a path requires of a node with a valid certificate.
 * - `node`: the node is not known to be removed. The manager that handles the request checks the
 *   node's row itself.
 * - `member`: the node is in the swarm.
 * - `manager`: the node is a manager.
 * - `raft`: the node is a manager, or may have become one while this manager was offline.
 */
export type RequiredRight = "node" | "member" | "manager" | "raft";

export interface Peer extends Identity {
  /** Returns the SHA-256 of the certificate's public key. */
  readonly key: () => string;
}

export interface PeerAccess {
  /**
   * Rejects with ShoalError("forbidden") if the peer lacks the right, and with "unavailable" if
   * that cannot be determined at the moment.
   */
  check(peer: Peer, need: RequiredRight): Promise<void>;
  /**
   * Calls `listener` whenever rights change, with the IDs of the nodes that are no longer managers.
   * Returns a function that unsubscribes.
   */
  onChange(listener: (demoted: ReadonlySet<string>) => void): () => void;
}

interface Grant {
  readonly peer: Peer;
  readonly need: RequiredRight;
  readonly socket: Duplex;
}

export class OpenGrants {
  readonly #access: PeerAccess;
  readonly #log: Log;
  readonly #grants = new Set<Grant>();
  readonly close: () => void;

  constructor(access: PeerAccess, log: Log) {
    this.#access = access;
    this.#log = log;
    this.close = access.onChange((demoted) => this.#recheckGrants(demoted));
  }

  /** Checks the peer's right now and after every change of rights, until the returned function is called. */
  async grant(peer: Peer, need: RequiredRight, socket: Duplex): Promise<() => void> {
    const grant = { peer, need, socket };
    // The dispatcher closes the session of a removed node itself, after sending the reason. Other
    // grants are recorded before the check, so that a change during the check is not missed.
    if (need !== "node") this.#grants.add(grant);
    try {
      await this.#access.check(peer, need);
    } catch (error) {
      this.#grants.delete(grant);
      throw error;
    }
    return () => this.#grants.delete(grant);
  }

  #recheckGrants(demoted: ReadonlySet<string>): void {
    for (const grant of this.#grants) {
      const { peer, need, socket } = grant;
      // A pipelined request that never got a response does not emit a close event, so its grant is
      // removed here.
      if (socket.destroyed) {
        this.#grants.delete(grant);
        continue;
      }
      if (need !== "member" && demoted.has(peer.nodeId)) {
        this.#revoke(grant, `node ${peer.nodeId} is no longer a manager`);
        continue;
      }
      this.#access.check(peer, need).catch((error: unknown) => {
        if (error instanceof ShoalError && error.code === "forbidden") {
          this.#revoke(grant, error.message);
        }
      });
    }
  }

  #revoke(grant: Grant, reason: string): void {
    if (!this.#grants.delete(grant)) return;
    const { nodeId } = grant.peer;
    this.#log.info({ nodeId, reason }, "closed a connection of a node that lost its rights");
    grant.socket.destroy();
  }
}
