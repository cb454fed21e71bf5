/**
 * Decides which rights another node's certificate has on this node. A manager reads its rows. A
 * worker uses the summary that the leader sends over its session, and queries a manager if the
 * summary is not conclusive.
 */

import type { Peer, PeerAccess, RequiredRight } from "../io/cluster/open-grants.ts";
import { after, type Clock } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { findCluster } from "../manager/common/lookup.ts";
import { getNodeRights, summarizeRights } from "../manager/node-rights.ts";
import type { RaftNode } from "../manager/raft-node.ts";
import type { Change, Store, View } from "../store/types.ts";
import type { NodeRights, RightsSummary } from "../wire/node-rights.ts";

/** How long a request waits for a manager to confirm a node's rights. */
const confirmMsMax = 1_500;
/** The maximum number of confirmed members that a worker caches. */
const membersMax = 10_000;

export interface LocalManager {
  readonly store: Store;
  readonly raft: Pick<RaftNode, "linearize" | "onLeadership"> & {
    status(): { readonly leader: string | null };
    diskStatus(): { readonly error: string | null };
  };
}

export interface SwarmAccessOptions {
  readonly clock: Clock;
  /** The summary that was saved before the last restart. */
  readonly summary: RightsSummary | undefined;
  /** Queries a manager on another node for a node's rights. */
  readonly queryManager: (nodeId: string) => Promise<NodeRights>;
}

export class SwarmAccess implements PeerAccess {
  readonly #options: SwarmAccessOptions;
  readonly #observers = new Set<(demoted: ReadonlySet<string>) => void>();
  /**
   * Undefined if the leader runs a release that sends no summary. In that case only the certificate
   * is checked.
   */
  #summary: RightsSummary | undefined;
  #manager: LocalManager | null = null;
  #unsubscribe: readonly (() => void)[] = [];
  #managerIds: readonly string[];
  #idsAreFromRows = false;
  /** The nodes that a manager has confirmed as members since rights last changed. */
  #members = new Set<string>();
  #pendingQueries = new Map<string, Promise<NodeRights | null>>();

  constructor(options: SwarmAccessOptions) {
    this.#options = options;
    this.#summary = options.summary;
    this.#managerIds = options.summary?.managerIds ?? [];
  }

  /** Sets the summary from a membership message. */
  setSummary(summary: RightsSummary | undefined): void {
    if (JSON.stringify(summary) === JSON.stringify(this.#summary)) return;
    this.#summary = summary;
    this.#handleRightsChange();
  }

  /** Starts using the rows of this node's manager. Null means that the node is not a manager. */
  setManager(manager: LocalManager | null): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#manager = manager;
    this.#unsubscribe =
      manager === null
        ? []
        : [
            manager.store.watch(({ changes }) => {
              if (changes.some(affectsRights)) this.#handleRightsChange();
            }),
            manager.raft.onLeadership(() => this.#handleRightsChange()),
          ];
    this.#handleRightsChange();
  }

  onChange(listener: (demoted: ReadonlySet<string>) => void): () => void {
    this.#observers.add(listener);
    return () => this.#observers.delete(listener);
  }

  async check(peer: Peer, requiredRight: RequiredRight): Promise<void> {
    const { nodeId } = peer;
    if (this.#isRemoved(nodeId)) throw removedError(nodeId);
    if (requiredRight === "node") return;
    if (requiredRight === "member") return await this.#checkMember(nodeId);
    if (this.#isListedManager(nodeId)) return;
    if (requiredRight === "raft") return await this.#checkRaftPeer(peer);
    // The node may have been promoted a moment ago.
    const rights = await this.#queryRights(nodeId);
    if (rights === "manager" || this.#isListedManager(nodeId)) return;
    throw notManagerError(nodeId);
  }

  async #checkMember(nodeId: string): Promise<void> {
    if (this.#isKnownMember(nodeId)) return;
    const members = this.#members;
    const rights = await this.#queryRights(nodeId);
    if (rights === "none") throw removedError(nodeId);
    if (rights === null) {
      throw failure("unavailable", `no manager confirmed that node ${nodeId} is in the cluster`);
    }
    if (members.size >= membersMax) members.clear();
    members.add(nodeId);
  }

  /**
   * Checks a Raft peer. A manager with stale rows can catch up only by accepting a leader that was
   * promoted in the meantime. A connection is therefore refused only if the peer is certainly not a
   * manager. That is the case if current rows say so, or if the peer uses the key that it had when
   * it was demoted.
   */
  async #checkRaftPeer({ nodeId, key }: Peer): Promise<void> {
    const manager = this.#manager;
    if (manager !== null) {
      if (manager.store.view().table("nodes").get(nodeId)?.demotedKey === key())
        throw notManagerError(nodeId);
      if (manager.raft.status().leader === null) return;
      const rights = await this.#queryRights(nodeId);
      if (rights === "manager" || rights === null) return;
    }
    throw notManagerError(nodeId);
  }

  /**
   * Returns the rows of this node's manager. Returns null on a worker, on a new manager that has
   * not received them yet, and on a manager whose failed log keeps them from being updated.
   */
  #view(): View | null {
    if (this.#summary !== undefined && this.#hasFailedLog()) return null;
    const view = this.#manager?.store.view();
    return view === undefined || findCluster(view) === null ? null : view;
  }

  #hasFailedLog(): boolean {
    return (this.#manager?.raft.diskStatus().error ?? null) !== null;
  }

  #isRemoved(nodeId: string): boolean {
    const view = this.#view();
    const ids = view === null ? this.#summary?.lastRemoved : findCluster(view)?.removedNodes;
    return ids?.includes(nodeId) ?? false;
  }

  #isListedManager(nodeId: string): boolean {
    const view = this.#view();
    if (view !== null) return getNodeRights(view, nodeId) === "manager";
    return this.#summary?.managerIds.includes(nodeId) ?? true;
  }

  #isKnownMember(nodeId: string): boolean {
    const view = this.#view();
    if (view !== null) return getNodeRights(view, nodeId) !== "none";
    const summary = this.#summary;
    if (summary === undefined || summary.removedCount === summary.lastRemoved.length) return true;
    return summary.managerIds.includes(nodeId) || this.#members.has(nodeId);
  }

  /**
   * Returns the node's rights according to a majority of the managers, or null if the query fails
   * or times out. Concurrent requests share one query.
   */
  #queryRights(nodeId: string): Promise<NodeRights | null> {
    const pendingQueries = this.#pendingQueries;
    const pendingQuery = pendingQueries.get(nodeId);
    if (pendingQuery !== undefined) return pendingQuery;
    const { clock, queryManager } = this.#options;
    const manager = this.#manager;
    const query =
      manager === null || this.#hasFailedLog()
        ? queryManager(nodeId)
        : manager.raft.linearize().then(() => getNodeRights(manager.store.view(), nodeId));
    const result = new Promise<NodeRights | null>((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), confirmMsMax), () => resolve(null));
      void query.then(resolve, () => resolve(null)).finally(cancel);
    }).finally(() => pendingQueries.delete(nodeId));
    pendingQueries.set(nodeId, result);
    return result;
  }

  #handleRightsChange(): void {
    const view = this.#view();
    // A new manager replays the log from the start, so its first rows are older than the summary
    // and must not be compared with it.
    const previousManagerIds = this.#idsAreFromRows === (view !== null) ? this.#managerIds : [];
    this.#idsAreFromRows = view !== null;
    const current = (view === null ? this.#summary : summarizeRights(view))?.managerIds;
    this.#managerIds = current ?? [];
    // Replace the collections, so that queries still in flight update the old ones.
    this.#members = new Set();
    this.#pendingQueries = new Map();
    const demoted = new Set(
      current === undefined ? [] : previousManagerIds.filter((id) => !current.includes(id)),
    );
    for (const listener of this.#observers) listener(demoted);
  }
}

function affectsRights(change: Change): boolean {
  if (change.table === "clusters") return true;
  return change.table === "nodes" && !change.before?.manager !== !change.after?.manager;
}

function removedError(nodeId: string): ShoalError {
  return failure("forbidden", `node ${nodeId} was removed from the cluster`);
}

function notManagerError(nodeId: string): ShoalError {
  return failure("forbidden", `node ${nodeId} is not a manager of the cluster`);
}
