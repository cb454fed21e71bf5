/** Nodes for tasks of one kind, the emptiest first: the index that spares the scheduler a look at every node for every task. */
import { labelValue } from "./constraint.ts";
import { Heap } from "./heap.ts";
import type { NodeView } from "./node-view.ts";

/** The nodes as they are in the plan so far, by id. */
export type PlannedNodes = ReadonlyMap<string, NodeView>;

/**
 * Nodes in the order of their active tasks. While a plan is made, nodes only become fuller: a view that is out of date stands
 * too early, never too late, and is put right when it comes to the front.
 */
export class NodePool {
  readonly #heap: Heap<NodeView>;
  readonly #nodes: PlannedNodes;

  constructor(views: Iterable<NodeView>, nodes: PlannedNodes) {
    this.#heap = new Heap(views, isEmptier);
    this.#nodes = nodes;
  }

  /** Takes out the node with the fewest tasks; null when none is left. */
  take(): NodeView | null {
    for (;;) {
      const view = this.#heap.pop();
      if (view === null) return null;
      const current = this.#nodes.get(view.node.id);
      if (current === view) return view;
      if (current !== undefined) this.#heap.push(current);
    }
  }

  putBack(nodeId: string): void {
    const current = this.#nodes.get(nodeId);
    if (current !== undefined) this.#heap.push(current);
  }
}

/** The pools of all nodes: one, or one for each value of a label, level by level. */
export interface PoolTree {
  readonly pool: NodePool | null;
  readonly byValue: ReadonlyMap<string, PoolTree>;
}

export function poolTreeOf(
  views: readonly NodeView[],
  labels: readonly string[],
  nodes: PlannedNodes,
): PoolTree {
  const [label, ...inner] = labels;
  const byValue = new Map<string, PoolTree>();
  if (label === undefined) return { pool: new NodePool(views, nodes), byValue };
  for (const [value, same] of byLabel(views, label)) {
    byValue.set(value, poolTreeOf(same, inner, nodes));
  }
  return { pool: null, byValue };
}

/** Nodes by their value of a label; those without it have the empty value. */
export function byLabel<T extends Pick<NodeView, "node">>(
  nodes: readonly T[],
  label: string,
): ReadonlyMap<string, readonly T[]> {
  const byValue = new Map<string, T[]>();
  for (const one of nodes) {
    const value = labelValue(label, one.node) ?? "";
    const same = byValue.get(value);
    if (same === undefined) byValue.set(value, [one]);
    else same.push(one);
  }
  return byValue;
}

function isEmptier(a: NodeView, b: NodeView): boolean {
  return a.activeTasks === b.activeTasks ? a.node.id < b.node.id : a.activeTasks < b.activeTasks;
}
