/** Builds the scheduler's view of all nodes, and recomputes only those that have changed. */

import type { InstantMs } from "../../lib/clock.ts";
import { runToCompletion, type Steps } from "../../lib/steps.ts";
import type { Node } from "../../model/node.ts";
import type { Task } from "../../model/task.ts";
import { buildNodeView, type NodeView } from "../../scheduler/node-view.ts";
import type { View } from "../../store/types.ts";

const nodesPerStep = 16;

/** Returns the view of every node, in ID order. */
export function nodeViews(view: View, now: InstantMs): readonly NodeView[] {
  return runToCompletion(nodeViewsInSteps(view, now));
}

export function* nodeViewsInSteps(view: View, now: InstantMs): Steps<readonly NodeView[]> {
  const views: NodeView[] = [];
  for (const node of view.table("nodes").all()) {
    if (views.push(cachedNodeView(view, node, now)) % nodesPerStep === 0) yield;
  }
  return views;
}

/** Returns the node views as if the given task did not exist. */
export function nodeViewsWithout(view: View, now: InstantMs, taskId: string): readonly NodeView[] {
  const tasks = view.table("tasks");
  const nodeId = tasks.get(taskId)?.nodeId;
  return [...view.table("nodes").all()].map((node) =>
    node.id === nodeId
      ? buildNodeView(node, excludeTask(tasks.by("node", node.id), taskId), now)
      : cachedNodeView(view, node, now),
  );
}

interface CachedView {
  /** The store's stamp for the tasks from which `nodeView` was built. */
  readonly stamp: object;
  readonly builtAt: InstantMs;
  readonly nodeView: NodeView;
}
/**
 * Caches each node's view, keyed by its immutable row and validated with the stamp of its tasks.
 * Without the cache, each placement would read every task in the cluster.
 */
const viewCache = new WeakMap<Node, CachedView>();

function cachedNodeView(view: View, node: Node, now: InstantMs): NodeView {
  const tasks = view.table("tasks");
  const stamp = tasks.stamp("node", node.id);
  const cached = viewCache.get(node);
  if (cached !== undefined && cached.stamp === stamp && isValid(cached, now))
    return cached.nodeView;
  const nodeView = buildNodeView(node, tasks.by("node", node.id), now);
  viewCache.set(node, { stamp, builtAt: now, nodeView });
  return nodeView;
}

/**
 * Returns whether a cached view is still valid. It is valid until the first of the task failures
 * that it records expires.
 */
function isValid(
  { builtAt, nodeView: { validUntil: expiresAt } }: CachedView,
  now: InstantMs,
): boolean {
  return now >= builtAt && (expiresAt === null || now < expiresAt);
}

function* excludeTask(tasks: Iterable<Task>, id: string): Generator<Task> {
  for (const task of tasks) {
    if (task.id !== id) yield task;
  }
}
