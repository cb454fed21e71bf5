/**
 * Implements `shoal simulate`, which predicts how the swarm would react to the loss of some nodes.
 */
import type { LossForecast } from "../../backend/nodes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import { keepsMajority, simulateNodeLoss } from "../../manager/node-loss-simulation.ts";
import { predict } from "../common/predictions.ts";
import type { StoreAccess } from "../common/store-access.ts";

/** Runs the simulation. It stops early if `signal` is aborted. */
export async function simulateLoss(
  store: StoreAccess,
  references: readonly string[],
  options: {
    readonly clock: Clock;
    readonly random: Random;
    readonly signal: AbortSignal;
    readonly isDrain: boolean;
  },
): Promise<LossForecast> {
  const { clock, random, signal, isDrain } = options;
  const { manager, view } = await store.linearizedState();
  const lostNodeIds = new Set(references.map((reference) => lookUp(view, "nodes", reference).id));
  const nodes = [...view.table("nodes").all()];
  const { membership, leader } = manager.raft.status();
  if (!isDrain && !keepsMajority(nodes, membership.voters, lostNodeIds))
    return { keepsMajority: false, tasks: [] };
  const losesLeader = nodes.some(
    (node) => lostNodeIds.has(node.id) && node.manager?.raftId === leader,
  );
  const loss = { lostNodeIds, isDrain, losesLeader, random };
  const simulate = (rows: typeof view) => simulateNodeLoss(rows, { ...loss, now: clock.now() });
  return { keepsMajority: true, tasks: await predict(store, simulate, signal) };
}
