/** Runs a feature's work while this node is the leader, from the time at which the swarm needs it. */
import type { Manager } from "../manager/manager.ts";
import type { TableName, View } from "../store/types.ts";

export interface LeaderWork {
  /** The table whose changes can make the work necessary. */
  readonly table: TableName;
  isNeeded(view: View): boolean;
  /** The signal is aborted at the end of the term. */
  start(manager: Manager, term: number, signal: AbortSignal): Promise<void>;
  onError(error: unknown): void;
}

/** Returns the listener for `swarm.onManager`. */
export function whileLeader(work: LeaderWork): (manager: Manager | null) => void {
  let stop = (): void => {};
  return (manager) => {
    stop();
    stop = manager === null ? () => {} : follow(manager, work);
  };
}

function follow(manager: Manager, work: LeaderWork): () => void {
  const { store, raft } = manager;
  let running: { readonly term: number; readonly abort: AbortController } | null = null;
  const update = () => {
    const term = raft.isLeader() ? raft.status().term : null;
    if (running?.term === term) return;
    running?.abort.abort();
    running = null;
    if (term === null || !work.isNeeded(store.view())) return;
    running = { term, abort: new AbortController() };
    work.start(manager, term, running.abort.signal).catch(work.onError);
  };
  const unsubscribe = raft.onLeadership(update);
  const unwatch = store.watch(({ changes }) => {
    if (running === null && changes.some(({ table }) => table === work.table)) update();
  });
  return () => {
    unsubscribe();
    unwatch();
    running?.abort.abort();
  };
}
