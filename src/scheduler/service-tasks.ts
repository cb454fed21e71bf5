/**
 * An index of the nodes on which the pending tasks' services have active tasks or recent failures.
 */
import type { Task } from "../model/task.ts";
import { groupKey, type NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

type GroupIdentity = Pick<TaskRequirements, "serviceId" | "groupKey">;
const noCounts: ReadonlyMap<string, number> = new Map();

export class ServiceTasks {
  /** Active tasks by service and node. */
  readonly #active = new Map<string, Map<string, number>>();
  /** Recent failures by group and node. */
  readonly #failures = new Map<string, Map<string, number>>();

  constructor(tasks: readonly Task[], nodes: readonly NodeView[]) {
    const services = new Set(tasks.map(({ serviceId }) => serviceId));
    const groups = new Set(tasks.map(groupKey));
    for (const { node, tasksByService, failuresByGroup } of nodes) {
      copyCounts(services, tasksByService, node.id, this.#active);
      copyCounts(groups, failuresByGroup, node.id, this.#failures);
    }
  }

  activeByNode({ serviceId }: GroupIdentity): ReadonlyMap<string, number> {
    return this.#active.get(serviceId) ?? noCounts;
  }

  failuresByNode({ groupKey }: GroupIdentity): ReadonlyMap<string, number> {
    return this.#failures.get(groupKey) ?? noCounts;
  }

  setActive({ serviceId }: GroupIdentity, nodeId: string, count: number): void {
    setCount(this.#active, serviceId, nodeId, count);
  }
}

/** Copies one node's counts for `relevantKeys` into the index. */
function copyCounts(
  relevantKeys: ReadonlySet<string>,
  counts: ReadonlyMap<string, number>,
  nodeId: string,
  index: Map<string, Map<string, number>>,
): void {
  if (counts.size === 0) return;
  // Iterate over the smaller collection, because only keys in both matter.
  for (const key of relevantKeys.size < counts.size ? relevantKeys : counts.keys()) {
    const count = counts.get(key);
    if (count !== undefined && relevantKeys.has(key)) setCount(index, key, nodeId, count);
  }
}

function setCount(
  index: Map<string, Map<string, number>>,
  key: string,
  nodeId: string,
  count: number,
): void {
  const byNode = index.get(key);
  if (byNode === undefined) index.set(key, new Map([[nodeId, count]]));
  else byNode.set(nodeId, count);
}
