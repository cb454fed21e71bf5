/** The page's copy of the cluster state, which is updated from the event stream. */
import type { FeedMessage } from "../feed.ts";
import { applyChange, type Outage, type Overview, type TaskRow } from "./overview.ts";

/** The `byNode` key for tasks that are not assigned to a node. */
export const unassignedKey = "";
type Groups = Map<string, readonly TaskRow[]>;

export class ClusterState {
  overview: Overview | null = null;
  /**
   * Tasks by node ID. A list keeps its identity until one of its tasks changes, so unchanged nodes
   * are not re-rendered.
   */
  readonly byNode: Groups = new Map();
  readonly byService: Groups = new Map();

  apply(message: FeedMessage): void {
    const before = this.overview;
    if (message.kind === "outage") {
      if (before !== null) this.overview = withOutage(before, message.outage);
    } else if (message.kind === "overview") {
      // Behind a route, the stream can come from a manager of an earlier release, which sends no stacks.
      this.overview = { ...message.overview, stacks: message.overview.stacks ?? {} };
      this.byNode.clear();
      this.byService.clear();
      this.#regroup([], Object.values(message.overview.tasks));
    } else if (before !== null) {
      const rows = Object.entries(message.change.tasks ?? {});
      const removed = rows.flatMap(([id]) => before.tasks[id] ?? []);
      this.overview = applyChange(before, message.change);
      this.#regroup(
        removed,
        rows.flatMap(([, row]) => row ?? []),
      );
    }
  }

  #regroup(removed: readonly TaskRow[], added: readonly TaskRow[]): void {
    if (removed.length === 0 && added.length === 0) return;
    regroup(this.byNode, removed, added, (task) => task.nodeId ?? unassignedKey);
    regroup(this.byService, removed, added, (task) => task.serviceId);
  }
}

/** Removes what is known to be outdated during an outage: the load, and the leader if there is none. */
function withOutage(overview: Overview, { hasNoLeader, silentManagers }: Outage): Overview {
  const nodes = Object.values(overview.nodes).map((node) => {
    const isReachable = node.isReachable && !silentManagers.some(({ id }) => id === node.id);
    return [node.id, { ...node, isReachable, isLeader: node.isLeader && !hasNoLeader }] as const;
  });
  return { ...overview, nodes: Object.fromEntries(nodes), loads: {} };
}

/** Rebuilds only the lists that gain or lose a task. */
function regroup(
  groups: Groups,
  removed: readonly TaskRow[],
  added: readonly TaskRow[],
  groupKey: (task: TaskRow) => string,
): void {
  const removedSet = new Set(removed);
  const lists = new Map<string, TaskRow[]>();
  const getList = (key: string) => {
    const list = lists.get(key) ?? (groups.get(key) ?? []).filter((task) => !removedSet.has(task));
    lists.set(key, list);
    return list;
  };
  for (const task of removed) getList(groupKey(task));
  for (const task of added) getList(groupKey(task)).push(task);
  for (const [key, list] of lists) {
    if (list.length === 0) groups.delete(key);
    else {
      list.sort((a, b) => compareKeys(a.serviceId, b.serviceId) || compareKeys(a.place, b.place));
      groups.set(key, list);
    }
  }
}

function compareKeys(a: string, b: string): number {
  return a.length - b.length || (a < b ? -1 : a > b ? 1 : 0);
}
