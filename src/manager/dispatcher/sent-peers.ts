/**
 * The peers that were sent for each network. All nodes of a network have the same ones, so the
 * leader stores and compares them once. A copy for each session would grow with nodes times tasks.
 */
import { assert } from "../../lib/assert.ts";
import type { Network } from "../../model/network.ts";
import type { View } from "../../store/types.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import { networkPeers, nodePeerKey, nodePeers, peerKey, taskPeers } from "./assignments-peers.ts";

export interface PeerDiff {
  readonly put: readonly NetworkPeer[];
  readonly remove: readonly string[];
}

/** The change to a node's set of networks. */
export interface NetworkChanges {
  readonly added: readonly string[];
  readonly removed: readonly string[];
  readonly current: ReadonlyMap<string, Network>;
}

export class SentPeers {
  /** The peers by network ID and key. */
  readonly #networks = new Map<string, Map<string, NetworkPeer>>();
  /** The IDs of the rows whose peers may have changed, by network ID. */
  readonly #stale = new Map<string, Record<"tasks" | "nodes", Set<string>>>();
  /** The changes of the last `refresh`, by network ID. */
  #changes: ReadonlyMap<string, PeerDiff> = new Map();

  get isStale(): boolean {
    return this.#stale.size > 0;
  }

  markStale(networkId: string, table: "tasks" | "nodes", rowId: string): void {
    if (!this.#networks.has(networkId)) return;
    const stale = this.#stale.get(networkId) ?? { tasks: new Set(), nodes: new Set() };
    this.#stale.set(networkId, stale);
    stale[table].add(rowId);
  }

  /**
   * Updates the stale peers, and returns the IDs of the networks that have changed. Each node of
   * those networks must get its `diff` before the next call.
   */
  refresh(view: View): Iterable<string> {
    const changes = new Map<string, PeerDiff>();
    for (const [networkId, { tasks, nodes }] of this.#stale) {
      const wanted = new Map<string, NetworkPeer | undefined>();
      for (const id of tasks) {
        const task = view.table("tasks").get(id);
        const peer = task && taskPeers(task, view).find((one) => one.networkId === networkId);
        wanted.set(peerKey(networkId, id), peer);
      }
      for (const id of nodes) {
        const node = view.table("nodes").get(id);
        wanted.set(nodePeerKey(networkId, id), node && nodePeers(node, networkId)[0]);
      }
      const diff = update(this.#getPeers(networkId), wanted);
      if (diff.put.length + diff.remove.length > 0) changes.set(networkId, diff);
    }
    this.#stale.clear();
    this.#changes = changes;
    return changes.keys();
  }

  /** Returns what a node needs after the last `refresh`, given the change to its networks. */
  diff({ added, removed, current }: NetworkChanges, view: View): PeerDiff {
    assert(!this.isStale, "the peers are refreshed before they are sent");
    const diffs: PeerDiff[] = [];
    for (const [id, network] of current) {
      const diff = added.includes(id)
        ? { put: [...this.#load(network, view).values()], remove: [] }
        : this.#changes.get(id);
      if (diff !== undefined) diffs.push(diff);
    }
    for (const id of removed) {
      const remove = [...this.#getPeers(id).keys(), ...(this.#changes.get(id)?.remove ?? [])];
      diffs.push({ put: [], remove });
    }
    return { put: diffs.flatMap(({ put }) => put), remove: diffs.flatMap(({ remove }) => remove) };
  }

  /** Drops a network that no node has. */
  forget(networkId: string): void {
    this.#networks.delete(networkId);
    this.#stale.delete(networkId);
  }

  #load(network: Network, view: View): ReadonlyMap<string, NetworkPeer> {
    const peers =
      this.#networks.get(network.id) ??
      new Map(Array.from(networkPeers(network, view), (peer) => [peer.key, peer]));
    this.#networks.set(network.id, peers);
    return peers;
  }

  #getPeers(networkId: string): Map<string, NetworkPeer> {
    const peers = this.#networks.get(networkId);
    assert(peers !== undefined, `the peers of network ${networkId} are kept while a node has it`);
    return peers;
  }
}

function update(
  peers: Map<string, NetworkPeer>,
  wanted: ReadonlyMap<string, NetworkPeer | undefined>,
): PeerDiff {
  const put: NetworkPeer[] = [];
  const remove: string[] = [];
  for (const [key, peer] of wanted) {
    if (peer === undefined) {
      if (peers.delete(key)) remove.push(key);
    } else if (JSON.stringify(peers.get(key)) !== JSON.stringify(peer)) {
      peers.set(peer.key, peer);
      put.push(peer);
    }
  }
  return { put, remove };
}
