/**
 * Spreads tasks over label values. The tree has one level per label, and its branches get equal
 * shares of tasks while they have room (swarmkit manager/scheduler/nodeset.go).
 */
import {
  type Candidate,
  getNodeOrder,
  isFirstChoice,
  type NodeOrder,
  spreadCount,
  withTask,
} from "./candidate.ts";
import { findRejectingFilter } from "./filters.ts";
import { Heap } from "./heap.ts";
import { groupByLabel, type NodePool, type PoolTree } from "./node-pool.ts";
import type { NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

/** A set of nodes to which the tasks of one group are assigned, one at a time. */
export interface DecisionTree {
  /**
   * The number of the service's active tasks in this subtree, including those on nodes that accept
   * no more.
   */
  readonly tasks: number;
  /** Returns the node for the next task, or null if no node has room. */
  best(): Candidate | null;
  /**
   * Assigns one task to the best node and returns the updated node, or null if no node has room.
   */
  place(): Candidate | null;
  /** Finishes the group and returns the borrowed nodes to their pools. */
  releaseNodes(): void;
}

/** The nodes on which a group can be placed. */
export interface CandidateSet {
  readonly requirements: TaskRequirements;
  /**
   * The nodes that have tasks, vacancies or repeated failures of the group. If there are no pools, it has all
   * nodes.
   */
  readonly trackedNodes: readonly Candidate[];
  /**
   * All nodes, in the order in which nodes without tasks of the group are chosen. Null if
   * `trackedNodes` has all nodes.
   */
  readonly pools: PoolTree | null;
  toCandidate(view: NodeView): Candidate;
}

/**
 * Builds the tree for a group. Nodes that lack a label form a separate branch for the empty value.
 */
export function buildDecisionTree(candidates: CandidateSet): DecisionTree {
  return buildTree(
    candidates,
    candidates.trackedNodes,
    candidates.pools,
    candidates.requirements.spreadOver,
  );
}

function buildTree(
  candidates: CandidateSet,
  trackedNodes: readonly Candidate[],
  pools: PoolTree | null,
  labels: readonly string[],
): DecisionTree {
  const [label, ...remainingLabels] = labels;
  if (label === undefined) return new TreeLeaf(candidates, trackedNodes, pools?.pool ?? null);
  const trackedByValue = groupByLabel(trackedNodes, label);
  const values = new Set([...trackedByValue.keys(), ...(pools?.byValue.keys() ?? [])]);
  return new TreeBranch(
    [...values].map((value) =>
      buildTree(
        candidates,
        trackedByValue.get(value) ?? [],
        pools?.byValue.get(value) ?? null,
        remainingLabels,
      ),
    ),
    getNodeOrder(candidates.requirements),
  );
}

/** A set of nodes that have the same values for all spread labels. */
class TreeLeaf implements DecisionTree {
  tasks = 0;
  readonly #candidates: CandidateSet;
  /** Every tracked node that has room, and the next node from the pool. */
  readonly #available: Heap<Candidate>;
  readonly #pool: NodePool | null;
  readonly #trackedNodeIds: ReadonlySet<string>;
  readonly #borrowed: string[] = [];

  constructor(candidates: CandidateSet, trackedNodes: readonly Candidate[], pool: NodePool | null) {
    this.#candidates = candidates;
    for (const candidate of trackedNodes) this.tasks += spreadCount(candidate);
    this.#available = new Heap(
      trackedNodes.filter(
        (candidate) => findRejectingFilter(candidates.requirements, candidate) === null,
      ),
      getNodeOrder(candidates.requirements),
    );
    this.#pool = pool;
    this.#trackedNodeIds = new Set(trackedNodes.map(({ node }) => node.id));
  }

  best(): Candidate | null {
    const first = this.#available.peek();
    if (this.#pool === null || (first !== null && isFirstChoice(first))) return first;
    const pooled = this.#nextFromPool(this.#pool);
    if (pooled !== null) this.#available.push(pooled);
    return this.#available.peek();
  }

  place(): Candidate | null {
    if (this.best() === null) return null;
    const chosen = this.#available.pop();
    if (chosen === null) return null;
    const updated = withTask(chosen, this.#candidates.requirements);
    this.tasks++;
    if (findRejectingFilter(this.#candidates.requirements, updated) === null)
      this.#available.push(updated);
    return updated;
  }

  releaseNodes(): void {
    for (const nodeId of this.#borrowed) this.#pool?.putBack(nodeId);
  }

  #nextFromPool(pool: NodePool): Candidate | null {
    for (;;) {
      const view = pool.take();
      if (view === null) return null;
      const isTracked = this.#trackedNodeIds.has(view.node.id);
      const candidate = this.#candidates.toCandidate(view);
      // Drop a node from the pool if it rejects this kind of task. The node only gets fuller, so it
      // would reject later tasks too.
      if (!isTracked && findRejectingFilter(this.#candidates.requirements, candidate) !== null)
        continue;
      this.#borrowed.push(view.node.id);
      if (!isTracked) return candidate;
    }
  }
}

class TreeBranch implements DecisionTree {
  tasks = 0;
  readonly #branches: readonly DecisionTree[];
  readonly #available: Heap<DecisionTree>;

  constructor(branches: readonly DecisionTree[], order: NodeOrder) {
    this.#branches = branches;
    for (const branch of branches) this.tasks += branch.tasks;
    this.#available = new Heap(
      branches.filter((branch) => branch.best() !== null),
      (a, b) => isEmptier(a, b, order),
    );
  }

  best(): Candidate | null {
    return this.#available.peek()?.best() ?? null;
  }

  place(): Candidate | null {
    const branch = this.#available.pop();
    const placed = branch?.place() ?? null;
    if (branch === null || placed === null) return null;
    this.tasks++;
    if (branch.best() !== null) this.#available.push(branch);
    return placed;
  }

  releaseNodes(): void {
    for (const branch of this.#branches) branch.releaseNodes();
  }
}

/**
 * Prefers the branch with fewer tasks of the service. Ties go to the branch with the better node,
 * so that single-task services do not pile up in one branch.
 */
function isEmptier(a: DecisionTree, b: DecisionTree, order: NodeOrder): boolean {
  if (a.tasks !== b.tasks) return a.tasks < b.tasks;
  const bestOfA = a.best();
  const bestOfB = b.best();
  return bestOfA !== null && bestOfB !== null && order(bestOfA, bestOfB);
}
