/**
 * Runs one cluster simulation. A seed and a scenario determine the cluster, its faults and its
 * clients.
 */

import { ExclusiveChecker } from "./checkers/exclusive.ts";
import { waitForConvergence } from "./checkers/liveness.ts";
import { VolumeChecker } from "./checkers/volumes.ts";
import { Cluster } from "./cluster.ts";
import { LeaseFaults } from "./exclusive/faults.ts";
import { ExclusiveWorkload } from "./exclusive/workload.ts";
import { generateMix } from "./fault-mix.ts";
import { ImageStores } from "./images/stores.ts";
import { ImageWorkload } from "./images/workload.ts";
import { type FaultCounts, Nemesis } from "./nemesis.ts";
import { createRandom } from "./random.ts";
import type { Scenario } from "./scenarios/scenario.ts";
import { VolumeWorkload } from "./volumes/workload.ts";
import { Workload } from "./workload.ts";
import { Violation } from "./world.ts";

export interface RunResult {
  readonly seed: number;
  readonly scenario: string;
  /** The first invariant violation, or null if there was none. */
  readonly violation: string | null;
  readonly traceHash: string;
  readonly simulatedMs: number;
  readonly nodeTicks: number;
  readonly events: number;
  readonly entries: number;
  readonly terms: number;
  readonly acknowledged: number;
  readonly requests: number;
  readonly reads: number;
  readonly delivered: number;
  readonly dropped: number;
  readonly faults: FaultCounts;
  /** The number of tasks that were preempted by higher-priority tasks. */
  readonly preemptedTasks: number;
  /** The number of tasks that resumed after their node had been down. */
  readonly resumedTasks: number;
  /** The number of tasks that were placed on the node that holds their data. */
  readonly placementsOnDataNode: number;
  /** The number of tasks that were stopped because their lease expired. */
  readonly expiredLeases: number;
  /** The number of managed volumes that were switched to another node by a move. */
  readonly completedMoves: number;
  /** The number of image copies that workers removed because a manager kept another. */
  readonly releasedCopies: number;
  readonly completedSteps: number;
  /** The time that the cluster took to converge, in ms. */
  readonly convergedMs: number;
}
export type Trace = (atMs: number, description: string) => void;

/**
 * Runs one seed to completion. Any uncaught exception from the code under test also counts as a
 * violation.
 */
export async function runSeed(
  seed: number,
  scenario: Scenario,
  trace: Trace | null = null,
): Promise<RunResult> {
  const random = createRandom(seed, scenario.name);
  const cluster = new Cluster(
    random.fork("cluster"),
    scenario.mix(generateMix(random.fork("mix"))),
  );
  const { world, safety, network } = cluster;
  world.trace = trace;
  const nemesis = new Nemesis(cluster);
  const workload = new Workload(cluster);
  const exclusive = new ExclusiveChecker(cluster);
  const volumes = cluster.mix.managedVolumes === true ? new VolumeChecker(cluster) : null;
  const images = cluster.mix.images === true ? new ImageStores(cluster) : null;
  const startedAt = world.now();
  let violation: string | null = null;
  let convergedMs = 0;
  const onUncaught = (error: unknown): void => {
    world.fail(`uncaught exception: ${error instanceof Error ? error.stack : error}`);
  };
  process.on("uncaughtException", onUncaught);
  process.on("unhandledRejection", onUncaught);
  try {
    await cluster.setUp();
    workload.start();
    nemesis.start();
    if (cluster.mix.exclusive === true) {
      new ExclusiveWorkload(cluster).start(world.after(cluster.mix.faultMs));
      new LeaseFaults(cluster).start(world.after(cluster.mix.faultMs));
    }
    if (volumes !== null) {
      const volumeWorkload = new VolumeWorkload(cluster);
      volumeWorkload.start(world.after(cluster.mix.faultMs));
      volumeWorkload.loseStartingNodes(world.after(cluster.mix.faultMs));
    }
    if (images !== null) new ImageWorkload(cluster, images).start(world.after(cluster.mix.faultMs));
    await cluster.advance(cluster.mix.faultMs);
    nemesis.heal();
    await workload.settle();
    convergedMs = await waitForConvergence(cluster, () => volumes?.findUnsettled() ?? null);
    if (images !== null) {
      images.tick();
      await cluster.advance(0);
    }
    if (cluster.mix.losesMinority && nemesis.loseMinority() > 0) {
      convergedMs = Math.max(convergedMs, await waitForConvergence(cluster));
    }
  } catch (error) {
    violation =
      error instanceof Violation ? error.message : String((error as Error).stack ?? error);
  } finally {
    process.off("uncaughtException", onUncaught);
    process.off("unhandledRejection", onUncaught);
  }
  return {
    seed,
    scenario: scenario.name,
    violation,
    traceHash: world.traceHash(),
    simulatedMs: world.now() - startedAt,
    nodeTicks: Math.round(cluster.nodeTicks),
    events: world.events,
    entries: safety.highestAppliedIndex,
    terms: safety.termCount,
    acknowledged: safety.acknowledgedCount,
    requests: workload.requests,
    reads: workload.reads,
    delivered: network.delivered,
    dropped: network.dropped,
    faults: nemesis.counts,
    preemptedTasks: cluster.rows.priorities.preemptionCount,
    resumedTasks: cluster.rows.stops.resumedCount,
    placementsOnDataNode: cluster.rows.data.placementsOnDataNode,
    completedMoves: volumes?.completedMoves ?? 0,
    releasedCopies: images?.releasedCopies ?? 0,
    expiredLeases: exclusive.expiredLeases,
    completedSteps: cluster.rows.steps.successCount,
    convergedMs,
  };
}
