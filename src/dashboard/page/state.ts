/** The cluster as the page knows it, kept up to date by the messages of the stream. */
import type { FeedMessage } from "../feed.ts";
import { changed, type Overview, type TaskRow } from "./overview.ts";

/** Where tasks are that no node has yet. */
export const nowhere = "";
type Groups = Map<string, readonly TaskRow[]>;

export class ClusterState {
  overview: Overview | null = null;
  /** Tasks of each node. A list stays the same object until one of its tasks changes: its picture is drawn again only then. */
  readonly byNode: Groups = new Map();
  readonly byService: Groups = new Map();

  apply(message: FeedMessage): void {
    if (message.kind === "trouble") return;
    const before = this.overview;
    if (message.kind === "overview") {
      this.overview = message.overview;
      this.byNode.clear();
      this.byService.clear();
      this.#regroup([], Object.values(message.overview.tasks));
    } else if (before !== null) {
      const rows = Object.entries(message.change.tasks ?? {});
      const gone = rows.flatMap(([id]) => before.tasks[id] ?? []);
      this.overview = changed(before, message.change);
      this.#regroup(
        gone,
        rows.flatMap(([, row]) => row ?? []),
      );
    }
  }

  #regroup(gone: readonly TaskRow[], come: readonly TaskRow[]): void {
    if (gone.length === 0 && come.length === 0) return;
    regroup(this.byNode, gone, come, (task) => task.nodeId ?? nowhere);
    regroup(this.byService, gone, come, (task) => task.serviceId);
  }
}

/** Makes the lists anew that lose or get a task, and no others. */
function regroup(
  groups: Groups,
  gone: readonly TaskRow[],
  come: readonly TaskRow[],
  keyOf: (task: TaskRow) => string,
): void {
  const left = new Set(gone);
  const lists = new Map<string, TaskRow[]>();
  const listOf = (key: string) => {
    const list = lists.get(key) ?? (groups.get(key) ?? []).filter((task) => !left.has(task));
    lists.set(key, list);
    return list;
  };
  for (const task of gone) listOf(keyOf(task));
  for (const task of come) listOf(keyOf(task)).push(task);
  for (const [key, list] of lists) {
    if (list.length === 0) groups.delete(key);
    else {
      list.sort((a, b) => order(a.serviceId, b.serviceId) || order(a.place, b.place));
      groups.set(key, list);
    }
  }
}

function order(a: string, b: string): number {
  return a.length - b.length || (a < b ? -1 : a > b ? 1 : 0);
}
