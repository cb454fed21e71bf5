/** Sends each node the peers of the mesh, and asks nodes for their paths. Paths are never stored. */

import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import { isDeepEqual } from "../../../lib/deep-equal.ts";
import { findCluster } from "../../../manager/common/lookup.ts";
import type {
  NodeSession,
  SessionContext,
  SessionPart,
} from "../../../manager/dispatcher/session-part.ts";
import type { MeshPhase } from "../../../model/mesh.ts";
import { conditionsOf } from "../../../model/node-conditions.ts";
import type { Change, View } from "../../../store/types.ts";
import type { MeshPeer, MeshReport } from "../../../wire/mesh.ts";
import type { FeatureToManager, FirstAssignments } from "../../../wire/session.ts";
import { nameOf } from "./progress.ts";
import { isMeshReport, isSeenList } from "./validate.ts";

const reportTimeoutMs = 3_000;
/** Some routers show each relay another port. No peer can use any of them. */
const seenEndpointsMax = 2;

export class MeshSessions implements SessionPart {
  readonly #sessions: ReadonlyMap<string, NodeSession>;
  readonly #clock: Clock;
  readonly #requestFlush: () => void;
  /** What all sessions have been sent. */
  #phase: MeshPhase | null = null;
  readonly #peers = new Map<string, MeshPeer>();
  readonly #staleNodes = new Set<string>();
  /** The endpoints that each relay sees, by the IDs of the relay and of the other node. */
  readonly #seen = new Map<string, ReadonlyMap<string, string>>();
  readonly #queries = new Map<string, (report: MeshReport | null) => void>();
  #sequence = 0;

  constructor({ sessions, clock, requestFlush }: SessionContext) {
    this.#sessions = sessions;
    this.#clock = monotonic(clock);
    this.#requestFlush = requestFlush;
  }

  start(view: View): void {
    for (const { id, mesh } of view.table("nodes").all()) if (mesh) this.#staleNodes.add(id);
    this.flush(view);
  }

  observe({ table, before, after }: Change): void {
    if (table === "clusters" && before?.meshPhase !== after?.meshPhase) this.#requestFlush();
    if (table !== "nodes") return;
    const node = before?.mesh ? before : after;
    if (node?.mesh == null) return;
    this.#staleNodes.add(node.id);
    if (after?.state !== "ready") this.#setSeen(node.id, new Map());
    this.#requestFlush();
  }

  /** Changes that are pending follow these assignments. */
  firstAssignments(): FirstAssignments {
    const phase = this.#phase;
    return phase === null ? {} : { mesh: { phase, peers: [...this.#peers.values()] } };
  }

  receive({ nodeId }: NodeSession, message: FeatureToManager): void {
    if (message.kind === "mesh-report") {
      const report = isMeshReport(message.report) ? message.report : null;
      this.#queries.get(`${nodeId}/${message.sequence}`)?.(report);
    }
    if (message.kind !== "mesh-seen") return;
    if (this.#peers.get(nodeId)?.relay && isSeenList(message.endpoints)) {
      this.#setSeen(nodeId, new Map(message.endpoints));
    }
    if (this.#staleNodes.size > 0) this.#requestFlush();
  }

  /** Asks a node for its paths. Resolves with null if it has no session or does not answer. */
  query(nodeId: string): Promise<MeshReport | null> {
    const session = this.#sessions.get(nodeId);
    if (session === undefined) return Promise.resolve(null);
    const sequence = ++this.#sequence;
    const key = `${nodeId}/${sequence}`;
    return new Promise((resolve) => {
      const finish = (report: MeshReport | null): void => {
        cancel();
        this.#queries.delete(key);
        resolve(report);
      };
      const deadline = after(this.#clock.now(), reportTimeoutMs);
      const cancel = this.#clock.wakeAt(deadline, () => finish(null));
      this.#queries.set(key, finish);
      session.channel.send({ kind: "mesh-query", sequence });
    });
  }

  flush(view: View): void {
    const phase = findCluster(view)?.meshPhase ?? null;
    const put: MeshPeer[] = [];
    const remove: string[] = [];
    for (const id of this.#staleNodes) {
      const peer = this.#describe(id, view);
      if (peer === null) {
        if (this.#peers.delete(id)) remove.push(id);
      } else if (!isDeepEqual(peer, this.#peers.get(id))) {
        this.#peers.set(id, peer);
        put.push(peer);
      }
    }
    this.#staleNodes.clear();
    if (phase === this.#phase && (phase === null || put.length + remove.length === 0)) return;
    // Nodes forget all peers when the mesh ends.
    const peers = this.#phase === null ? [...this.#peers.values()] : put;
    this.#phase = phase;
    for (const { channel } of this.#sessions.values())
      channel.send({ kind: "mesh-change", phase, put: peers, remove });
  }

  #setSeen(relayId: string, endpoints: ReadonlyMap<string, string>): void {
    const before = this.#seen.get(relayId);
    for (const id of [...(before?.keys() ?? []), ...endpoints.keys()])
      if (before?.get(id) !== endpoints.get(id)) this.#staleNodes.add(id);
    if (endpoints.size === 0) this.#seen.delete(relayId);
    else this.#seen.set(relayId, endpoints);
  }

  #describe(nodeId: string, view: View): MeshPeer | null {
    const node = view.table("nodes").get(nodeId);
    if (node?.mesh == null) return null;
    const { address, key, relay } = node.mesh;
    const seen = new Set([...this.#seen.values()].flatMap((byNode) => byNode.get(nodeId) ?? []));
    const isCutOff = conditionsOf(node).some(
      ({ kind, effect }) => kind === "mesh" && effect !== "warn",
    );
    return {
      nodeId,
      name: nameOf(node),
      address,
      key,
      relay,
      endpoints: node.description?.mesh?.endpoints ?? [],
      seenAt: [...seen].sort().slice(0, seenEndpointsMax),
      isReady: node.state === "ready" && !isCutOff,
    };
  }
}
