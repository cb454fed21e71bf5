/** Where the services of the waiting tasks have tasks already, and where they failed: an index over the nodes. */
import type { Task } from "../model/task.ts";
import { groupKey, type NodeView } from "./node-view.ts";
import type { TaskRequirements } from "./task-requirements.ts";

type Owner = Pick<TaskRequirements, "serviceId" | "groupKey">;
const none: ReadonlyMap<string, number> = new Map();

export class ServiceTasks {
  /** Active tasks by service and node. */
  readonly #active = new Map<string, Map<string, number>>();
  /** Recent failures by group and node. */
  readonly #failures = new Map<string, Map<string, number>>();

  constructor(tasks: readonly Task[], nodes: readonly NodeView[]) {
    const services = new Set(tasks.map(({ serviceId }) => serviceId));
    const groups = new Set(tasks.map(groupKey));
    for (const { node, tasksOf, failuresOf } of nodes) {
      copyOf(services, tasksOf, node.id, this.#active);
      copyOf(groups, failuresOf, node.id, this.#failures);
    }
  }

  activeOf({ serviceId }: Owner): ReadonlyMap<string, number> {
    return this.#active.get(serviceId) ?? none;
  }

  failuresOf({ groupKey }: Owner): ReadonlyMap<string, number> {
    return this.#failures.get(groupKey) ?? none;
  }

  setActive({ serviceId }: Owner, nodeId: string, count: number): void {
    put(this.#active, serviceId, nodeId, count);
  }
}

/** Copies the counts of one node, of those keys that are wanted. */
function copyOf(
  wanted: ReadonlySet<string>,
  counts: ReadonlyMap<string, number>,
  nodeId: string,
  into: Map<string, Map<string, number>>,
): void {
  if (counts.size === 0) return;
  // A key that both have is among those of the smaller one.
  for (const key of wanted.size < counts.size ? wanted : counts.keys()) {
    const count = counts.get(key);
    if (count !== undefined && wanted.has(key)) put(into, key, nodeId, count);
  }
}

function put(
  into: Map<string, Map<string, number>>,
  key: string,
  nodeId: string,
  count: number,
): void {
  const byNode = into.get(key);
  if (byNode === undefined) into.set(key, new Map([[nodeId, count]]));
  else byNode.set(nodeId, count);
}
