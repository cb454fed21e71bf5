/** Spreading over labels: a tree with one level a label, whose branches get equal shares for as long as they have room (swarmkit manager/scheduler/nodeset.go). */
import { type Candidate, isFirstChoice, type Order, orderFor, withTask } from "./candidate.ts";
import { refusingFilter } from "./filters.ts";
import { Heap } from "./heap.ts";
import { byLabel, type NodePool, type PoolTree } from "./node-pool.ts";
import type { NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

/** A set of nodes that tasks of one group are given to, one at a time. */
export interface DecisionTree {
  /** Active tasks of the service in it, on nodes that take no more as well. */
  readonly tasks: number;
  /** The node that is next; null when it has no room left. */
  best(): Candidate | null;
  /** Gives one task to the best node, and answers the node as it then is. Only while there is a best one. */
  place(): Candidate | null;
  /** Ends the group: its pools get their nodes back. */
  end(): void;
}

/** The nodes that a group may choose from. */
export interface Choice {
  readonly requirements: TaskRequirements;
  /** Nodes that have tasks or many failures of the group, or all nodes where there are no pools. */
  readonly known: readonly Candidate[];
  /** All nodes in the order in which untried ones are chosen; null: `known` has them all. */
  readonly pools: PoolTree | null;
  candidateOf(view: NodeView): Candidate;
}

/** The tree of a group's nodes. A node without a label is in the branch of the empty value, which has a share of its own. */
export function decisionTreeOf(choice: Choice): DecisionTree {
  return buildTree(choice, choice.known, choice.pools, choice.requirements.spreadOver);
}

function buildTree(
  choice: Choice,
  known: readonly Candidate[],
  pools: PoolTree | null,
  labels: readonly string[],
): DecisionTree {
  const [label, ...inner] = labels;
  if (label === undefined) return new TreeLeaf(choice, known, pools?.pool ?? null);
  const knownByValue = byLabel(known, label);
  const values = new Set([...knownByValue.keys(), ...(pools?.byValue.keys() ?? [])]);
  return new TreeBranch(
    [...values].map((value) =>
      buildTree(choice, knownByValue.get(value) ?? [], pools?.byValue.get(value) ?? null, inner),
    ),
    orderFor(choice.requirements),
  );
}

/** Nodes between which no preference decides. */
class TreeLeaf implements DecisionTree {
  tasks = 0;
  readonly #choice: Choice;
  /** Holds every known node with room, and the first untried one. */
  readonly #open: Heap<Candidate>;
  readonly #pool: NodePool | null;
  readonly #known: ReadonlySet<string>;
  readonly #borrowed: string[] = [];

  constructor(choice: Choice, known: readonly Candidate[], pool: NodePool | null) {
    this.#choice = choice;
    for (const candidate of known) this.tasks += candidate.serviceTasks;
    this.#open = new Heap(
      known.filter((candidate) => refusingFilter(choice.requirements, candidate) === null),
      orderFor(choice.requirements),
    );
    this.#pool = pool;
    this.#known = new Set(known.map(({ node }) => node.id));
  }

  best(): Candidate | null {
    const first = this.#open.peek();
    if (this.#pool === null || (first !== null && isFirstChoice(first))) return first;
    const untried = this.#nextUntried(this.#pool);
    if (untried !== null) this.#open.push(untried);
    return this.#open.peek();
  }

  place(): Candidate | null {
    if (this.best() === null) return null;
    const chosen = this.#open.pop();
    if (chosen === null) return null;
    const loaded = withTask(chosen, this.#choice.requirements);
    this.tasks++;
    if (refusingFilter(this.#choice.requirements, loaded) === null) this.#open.push(loaded);
    return loaded;
  }

  end(): void {
    for (const nodeId of this.#borrowed) this.#pool?.putBack(nodeId);
  }

  #nextUntried(pool: NodePool): Candidate | null {
    for (;;) {
      const view = pool.take();
      if (view === null) return null;
      const isKnown = this.#known.has(view.node.id);
      const candidate = this.#choice.candidateOf(view);
      // A node that refuses a task of this kind refuses all that follow, since it only becomes fuller: the pool loses it.
      if (!isKnown && refusingFilter(this.#choice.requirements, candidate) !== null) continue;
      this.#borrowed.push(view.node.id);
      if (!isKnown) return candidate;
    }
  }
}

class TreeBranch implements DecisionTree {
  tasks = 0;
  readonly #branches: readonly DecisionTree[];
  readonly #open: Heap<DecisionTree>;

  constructor(branches: readonly DecisionTree[], order: Order) {
    this.#branches = branches;
    for (const branch of branches) this.tasks += branch.tasks;
    this.#open = new Heap(
      branches.filter((branch) => branch.best() !== null),
      (a, b) => isEmptier(a, b, order),
    );
  }

  best(): Candidate | null {
    return this.#open.peek()?.best() ?? null;
  }

  place(): Candidate | null {
    const branch = this.#open.pop();
    const placed = branch?.place() ?? null;
    if (branch === null || placed === null) return null;
    this.tasks++;
    if (branch.best() !== null) this.#open.push(branch);
    return placed;
  }

  end(): void {
    for (const branch of this.#branches) branch.end();
  }
}

/** Fewer tasks of the service first; between equals the branch with the better node, so that lone tasks do not pile up in one. */
function isEmptier(a: DecisionTree, b: DecisionTree, order: Order): boolean {
  if (a.tasks !== b.tasks) return a.tasks < b.tasks;
  const bestOfA = a.best();
  const bestOfB = b.best();
  return bestOfA !== null && bestOfB !== null && order(bestOfA, bestOfB);
}
