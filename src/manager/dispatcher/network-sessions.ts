/** Tracks which sessions have each network, and which of them a change to a network affects. */
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import type { Touched } from "./assignments-touched.ts";
import { nodesOnNetworks } from "./leaving-tasks.ts";
import { queuedSessionsPerFlushMax } from "./limits.ts";
import { SentPeers } from "./sent-peers.ts";
import type { Session } from "./session.ts";

export class NetworkSessions {
  readonly peers: SentPeers = new SentPeers();
  readonly #byNetwork = new Map<string, Set<Session>>();
  /** The sessions with stale service endpoints. */
  readonly #stale = new Set<Session>();
  /** The sessions whose networks may have changed. They are compared in batches. */
  readonly #queued = new Set<Session>();

  /** True if `takeStale` must be called. */
  get isStale(): boolean {
    return this.peers.isStale || this.#stale.size + this.#queued.size > 0;
  }

  observe({ networks, endpoints }: Touched): void {
    for (const id of networks) this.queue(this.#byNetwork.get(id) ?? []);
    for (const { table, id, networkIds } of endpoints) {
      for (const networkId of networkIds) {
        if (table === "services") this.#markServiceStale(networkId, id);
        else this.peers.markStale(networkId, table, id);
      }
    }
  }

  queue(sessions: Iterable<Session>): void {
    for (const session of sessions) this.#queued.add(session);
  }

  /** Returns the sessions that must be sent a diff now. */
  takeStale(view: View): ReadonlySet<Session> {
    const stale = new Set(this.#stale);
    this.#stale.clear();
    for (const session of [...this.#queued].slice(0, queuedSessionsPerFlushMax)) {
      this.#queued.delete(session);
      session.stale.own = true;
      stale.add(session);
    }
    for (const id of this.peers.refresh(view)) {
      for (const session of this.#byNetwork.get(id) ?? []) stale.add(session);
    }
    return stale;
  }

  /** Returns the nodes that may route clients to these addresses, including all `absent` ones. */
  listRoutingNodes(attachments: Task["attachments"], absent: Iterable<string>): Set<string> {
    return nodesOnNetworks(attachments, this.#byNetwork, absent);
  }

  join(session: Session, networkId: string): void {
    session.leftNetworks.delete(networkId);
    this.#byNetwork.set(networkId, (this.#byNetwork.get(networkId) ?? new Set()).add(session));
  }

  /** Unsubscribes the session from the networks that its node has confirmed leaving. */
  pruneLeft(session: Session): void {
    for (const [id, revision] of session.leftNetworks) {
      if (revision > session.appliedRevision) continue;
      session.leftNetworks.delete(id);
      this.#leave(session, id);
    }
  }

  remove(session: Session): void {
    const networkIds = [...session.sent.networks.keys(), ...session.leftNetworks.keys()];
    for (const id of networkIds) this.#leave(session, id);
    this.#stale.delete(session);
    this.#queued.delete(session);
  }

  #markServiceStale(networkId: string, serviceId: string): void {
    for (const session of this.#byNetwork.get(networkId) ?? []) {
      session.stale.services.add(serviceId);
      this.#stale.add(session);
    }
  }

  #leave(session: Session, networkId: string): void {
    const sessions = this.#byNetwork.get(networkId);
    sessions?.delete(session);
    if (sessions?.size !== 0) return;
    this.#byNetwork.delete(networkId);
    this.peers.forget(networkId);
  }
}
