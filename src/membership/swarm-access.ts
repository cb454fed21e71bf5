/**
 * Decides what another node's certificate may do on this node. A manager reads its rows. A worker uses the summary
 * that the leader sends over its session, and asks a manager when the summary does not settle the question.
 */
import type { Peer, PeerAccess, RequiredRight } from "../io/cluster/open-grants.ts";
import { after, type Clock } from "../lib/clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { findCluster } from "../manager/dispatcher/node-rows.ts";
import { getNodeRights, summarizeRights } from "../manager/node-rights.ts";
import type { RaftNode } from "../manager/raft-node.ts";
import type { Change, Store, View } from "../store/types.ts";
import type { NodeRights, RightsSummary } from "../wire/node-rights.ts";

/** How long a request waits for a manager to confirm a node's rights, in milliseconds. */
const confirmMsMax = 1_500;
/** Confirmed members that a worker remembers. */
const membersMax = 10_000;

export interface LocalManager {
  readonly store: Store;
  readonly raft: Pick<RaftNode, "linearize" | "onLeadership"> & {
    status(): { readonly leader: string | null };
  };
}

export interface SwarmAccessOptions {
  readonly clock: Clock;
  /** The summary that was saved before the last restart. */
  readonly summary: RightsSummary | undefined;
  /** Asks a manager on another node. */
  readonly ask: (nodeId: string) => Promise<NodeRights>;
}

export class SwarmAccess implements PeerAccess {
  readonly #options: SwarmAccessOptions;
  readonly #observers = new Set<(demoted: ReadonlySet<string>) => void>();
  /** Undefined under a leader of a release that sends no summary. The certificate alone decides then. */
  #summary: RightsSummary | undefined;
  #manager: LocalManager | null = null;
  #unsubscribe: readonly (() => void)[] = [];
  #managerIds: readonly string[];
  #idsAreFromRows = false;
  /** Nodes that a manager confirmed as members since the last change of rights. */
  #members = new Set<string>();
  #confirming = new Map<string, Promise<NodeRights | null>>();

  constructor(options: SwarmAccessOptions) {
    this.#options = options;
    this.#summary = options.summary;
    this.#managerIds = options.summary?.managerIds ?? [];
  }

  /** Takes the summary of a membership message. */
  setSummary(summary: RightsSummary | undefined): void {
    if (JSON.stringify(summary) === JSON.stringify(this.#summary)) return;
    this.#summary = summary;
    this.#changed();
  }

  /** Follows the rows of this node's manager. Null: the node has none. */
  setManager(manager: LocalManager | null): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    this.#manager = manager;
    this.#unsubscribe =
      manager === null
        ? []
        : [
            manager.store.watch(({ changes }) => {
              if (changes.some(affectsRights)) this.#changed();
            }),
            manager.raft.onLeadership(() => this.#changed()),
          ];
    this.#changed();
  }

  onChange(observe: (demoted: ReadonlySet<string>) => void): () => void {
    this.#observers.add(observe);
    return () => this.#observers.delete(observe);
  }

  async check(peer: Peer, need: RequiredRight): Promise<void> {
    const { nodeId } = peer;
    if (this.#isRemoved(nodeId)) throw removed(nodeId);
    if (need === "node") return;
    if (need === "member") return await this.#checkMember(nodeId);
    if (this.#isListedManager(nodeId)) return;
    if (need === "raft") return await this.#checkRaftPeer(peer);
    // The node may have been promoted a moment ago.
    const rights = await this.#confirm(nodeId);
    if (rights === "manager" || this.#isListedManager(nodeId)) return;
    throw notManager(nodeId);
  }

  async #checkMember(nodeId: string): Promise<void> {
    if (this.#isKnownMember(nodeId)) return;
    const members = this.#members;
    const rights = await this.#confirm(nodeId);
    if (rights === "none") throw removed(nodeId);
    if (rights === null) {
      throw failure("unavailable", `no manager confirmed that node ${nodeId} is in the cluster`);
    }
    if (members.size >= membersMax) members.clear();
    members.add(nodeId);
  }

  /**
   * A manager whose rows are out of date can only catch up by accepting a leader that was promoted in the meantime.
   * A Raft connection is therefore refused only with proof: current rows, or the key that the node had when it was demoted.
   */
  async #checkRaftPeer({ nodeId, key }: Peer): Promise<void> {
    const manager = this.#manager;
    if (manager !== null) {
      if (this.#view()?.table("nodes").get(nodeId)?.demotedKey === key()) throw notManager(nodeId);
      if (manager.raft.status().leader === null) return;
      const rights = await this.#confirm(nodeId);
      if (rights === "manager" || rights === null) return;
    }
    throw notManager(nodeId);
  }

  /** The rows of this node's manager. Null on a worker, and on a new manager that has not received them yet. */
  #view(): View | null {
    const view = this.#manager?.store.view();
    return view === undefined || findCluster(view) === null ? null : view;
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

  /** The node's rights according to a majority of the managers. Null: no answer in time. Concurrent requests share one query. */
  #confirm(nodeId: string): Promise<NodeRights | null> {
    const confirming = this.#confirming;
    const running = confirming.get(nodeId);
    if (running !== undefined) return running;
    const { clock, ask } = this.#options;
    const manager = this.#manager;
    const query =
      manager === null
        ? ask(nodeId)
        : manager.raft.linearize().then(() => getNodeRights(manager.store.view(), nodeId));
    const answer = new Promise<NodeRights | null>((resolve) => {
      const cancel = clock.wakeAt(after(clock.now(), confirmMsMax), () => resolve(null));
      void query.then(resolve, () => resolve(null)).finally(cancel);
    }).finally(() => confirming.delete(nodeId));
    confirming.set(nodeId, answer);
    return answer;
  }

  #changed(): void {
    const view = this.#view();
    // A new manager replays the log from its start, so its first rows are older than the summary.
    const before = this.#idsAreFromRows === (view !== null) ? this.#managerIds : [];
    this.#idsAreFromRows = view !== null;
    const now = (view === null ? this.#summary : summarizeRights(view))?.managerIds;
    this.#managerIds = now ?? [];
    // Queries that are still running fill the previous collections.
    this.#members = new Set();
    this.#confirming = new Map();
    const demoted = new Set(now === undefined ? [] : before.filter((id) => !now.includes(id)));
    for (const observe of this.#observers) observe(demoted);
  }
}

function affectsRights(change: Change): boolean {
  if (change.table === "clusters") return true;
  return change.table === "nodes" && !change.before?.manager !== !change.after?.manager;
}

function removed(nodeId: string): ShoalError {
  return failure("forbidden", `node ${nodeId} was removed from the cluster`);
}

function notManager(nodeId: string): ShoalError {
  return failure("forbidden", `node ${nodeId} is not a manager of the cluster`);
}
