/** Keeps the copies of images while this node is the leader. */

import { connectNodes, type NodeDialer } from "../features/builds/backend/holders.ts";
import { keepImageCopies } from "../features/image-copies/leader/keeper.ts";
import { connectImageNodes } from "../features/image-copies/leader/survey.ts";
import type { Log } from "../lib/log.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { Manager } from "../manager/manager.ts";
import { whileLeader } from "./while-leader.ts";

/** Returns the listener for `swarm.onManager`. */
export function openImageCopies(host: NodeDialer, log: Log): (manager: Manager | null) => void {
  const start = async ({ store, raft }: Manager, term: number, signal: AbortSignal) => {
    await keepImageCopies({
      store,
      proposer: { propose: (groups) => raft.propose(groups, term) },
      nodes: connectImageNodes(connectNodes(host, store)),
      run: (steps) => runInSlices(steps, signal),
      clock: host.clock,
      log,
      signal,
    });
  };
  return whileLeader({
    table: "services",
    isNeeded: (view) => view.table("services").size + view.table("imageCopies").size > 0,
    start,
    onError: (error) => log.error({ error }, "keeping the copies of images failed"),
  });
}
