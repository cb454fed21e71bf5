/**
 * Implements `shoal simulate`, which predicts how the swarm would react to the loss of some nodes.
 */
import type { LossForecast } from "../../backend/nodes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { runInSlices, TimeSlices } from "../../lib/time-slices.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import type { Manager } from "../../manager/manager.ts";
import { keepsMajority, simulateNodeLoss } from "../../manager/node-loss-simulation.ts";
import { snapshotInSteps } from "../../store/pinned-reads.ts";

/** Runs the simulation. It stops early if `signal` is aborted. */
export async function simulateLoss(
  { store, raft }: Manager,
  references: readonly string[],
  options: {
    readonly clock: Clock;
    readonly random: Random;
    readonly signal: AbortSignal;
    readonly isDrain: boolean;
  },
): Promise<LossForecast> {
  const view = store.view();
  const lostNodeIds = new Set(references.map((reference) => lookUp(view, "nodes", reference).id));
  const nodes = [...view.table("nodes").all()];
  const { membership, leader } = raft.status();
  const { isDrain } = options;
  if (!isDrain && !keepsMajority(nodes, membership.voters, lostNodeIds))
    return { keepsMajority: false, tasks: [] };
  const slices = new TimeSlices(options.signal);
  const tasks = await simulateNodeLoss({
    rows: await runInSlices(snapshotInSteps(store)),
    lostNodeIds,
    isDrain,
    losesLeader: nodes.some(({ id, manager }) => lostNodeIds.has(id) && manager?.raftId === leader),
    now: options.clock.now(),
    random: options.random,
    yieldToEventLoop: () => slices.next(),
  });
  return { keepsMajority: true, tasks };
}
