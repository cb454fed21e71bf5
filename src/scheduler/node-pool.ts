/**
 * A pool of nodes for one kind of task, ordered by task count. It saves the scheduler from scanning
 * every node for every task.
 */
import { labelValue } from "./constraint.ts";
import { Heap } from "./heap.ts";
import type { NodeView } from "./node-view.ts";

/** The current state of each node in the plan, by node ID. */
export type PlannedNodes = ReadonlyMap<string, NodeView>;

/**
 * A heap of nodes ordered by their number of active tasks. Nodes only get fuller during planning,
 * so a stale view can only rank too early. It is refreshed when it reaches the top.
 */
export class NodePool {
  readonly #heap: Heap<NodeView>;
  readonly #nodes: PlannedNodes;

  constructor(views: Iterable<NodeView>, nodes: PlannedNodes) {
    this.#heap = new Heap(views, isEmptier);
    this.#nodes = nodes;
  }

  /** Removes and returns the node with the fewest tasks, or null if the pool is empty. */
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

/** A tree of pools, with one level per spread label and one branch per label value. */
export interface PoolTree {
  readonly pool: NodePool | null;
  readonly byValue: ReadonlyMap<string, PoolTree>;
}

export function buildPoolTree(
  views: readonly NodeView[],
  labels: readonly string[],
  nodes: PlannedNodes,
): PoolTree {
  const [label, ...remainingLabels] = labels;
  const byValue = new Map<string, PoolTree>();
  if (label === undefined) return { pool: new NodePool(views, nodes), byValue };
  for (const [value, group] of groupByLabel(views, label)) {
    byValue.set(value, buildPoolTree(group, remainingLabels, nodes));
  }
  return { pool: null, byValue };
}

/** Groups nodes by their value for a label. Nodes without the label get the empty value. */
export function groupByLabel<T extends Pick<NodeView, "node">>(
  nodes: readonly T[],
  label: string,
): ReadonlyMap<string, readonly T[]> {
  const byValue = new Map<string, T[]>();
  for (const item of nodes) {
    const value = labelValue(label, item.node) ?? "";
    const group = byValue.get(value);
    if (group === undefined) byValue.set(value, [item]);
    else group.push(item);
  }
  return byValue;
}

function isEmptier(a: NodeView, b: NodeView): boolean {
  return a.activeTasks === b.activeTasks ? a.node.id < b.node.id : a.activeTasks < b.activeTasks;
}
