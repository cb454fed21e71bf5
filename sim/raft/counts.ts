/**
 * Counters for the injected faults and the activity of simulated clusters. They form the rows of
 * the fault table.
 */

const names = [
  "kills",
  "power-offs",
  "cluster-wide power failures",
  "restarts",
  "pauses",
  "partitions, symmetric",
  "partitions, one isolated",
  "partitions, leader isolated",
  "partitions, one-way",
  "partitions, partial",
  "partitions, bridge",
  "partitions, leader and bridge (openraft #2080)",
  "clogged paths",
  "closed connections",
  "changes of network conditions",
  "messages delivered",
  "messages lost",
  "messages cut off",
  "messages over capacity",
  "messages duplicated",
  "torn or lost pages",
  "lost directory changes",
  "failed syncs",
  "other failed disk operations",
  "full disks",
  "slow disks",
  "flipped bits",
  "logs refused as damaged",
  "exits after disk errors",
  "data keys rotated",
  "leaderships",
  "leadership transfers requested",
  "leaders forgotten",
  "elections forced",
  "membership changes requested",
  "membership changes applied",
  "managers replaced by new ones",
  "snapshots taken",
  "snapshots installed",
  "saves done in place",
  "entries deferred",
  "entries committed",
  "client operations",
  "linearizable reads",
  "histories checked",
  "histories too expensive to check",
  "clusters healed",
  "unrecoverable clusters",
] as const;

export type CounterName = (typeof names)[number];
export type Counts = Record<CounterName, number>;

export function createCounts(): Counts {
  return Object.fromEntries(names.map((name) => [name, 0])) as Counts;
}

/** Adds `more` to `total`. */
export function addCounts(total: Counts, more: Counts): void {
  for (const name of names) total[name] += more[name];
}

/** Returns the counter names in table order. */
export function counterNames(): readonly CounterName[] {
  return names;
}
