/** Decides which seed of which simulator runs next. */
import { present } from "../../src/lib/assert.ts";
import type { Case } from "./cases.ts";

/** A seed that has run to its end. */
export interface Result {
  readonly simulator: string;
  readonly seed: number;
  readonly durationMs: number;
  /** The summary of its failure. */
  readonly finding?: string;
}

/** The assumed duration of a simulator's first seed. */
const firstSeedMs = 1_000;

interface Account {
  readonly simulator: string;
  /** All seeds of the search below this one have run or are running. */
  next: number;
  readonly finished: Set<number>;
  runningCount: number;
  spentMs: number;
}

export class Schedule {
  readonly findings: Result[] = [];
  readonly #groups: readonly (readonly Account[])[];

  /** `earlier` has the results of this search before it was stopped. */
  constructor(groups: readonly (readonly string[])[], from: number, earlier: readonly Result[]) {
    this.#groups = groups.map((members) =>
      members.map((simulator) => ({
        simulator,
        next: from,
        finished: new Set(),
        runningCount: 0,
        spentMs: 0,
      })),
    );
    for (const result of earlier) this.#add(result);
  }

  get finishedCount(): number {
    return sum(this.#groups.flat(), ({ finished }) => finished.size);
  }

  get takenCount(): number {
    return this.finishedCount + sum(this.#groups.flat(), ({ runningCount }) => runningCount);
  }

  /** Takes the lowest open seed of the simulator, in the group, that has had the least time. */
  take(): Case {
    const group = findLeast(this.#groups, (members) => sum(members, estimateMs));
    const account = findLeast(group, estimateMs);
    while (account.finished.has(account.next)) account.next += 1;
    account.runningCount += 1;
    return { simulator: account.simulator, seed: account.next++ };
  }

  finish(result: Result): void {
    present(this.#add(result), `the simulator ${result.simulator}`).runningCount -= 1;
  }

  /** Returns a table with the seeds and the time of each simulator that has run. */
  describe(): readonly string[] {
    return this.#groups
      .flat()
      .filter(({ finished }) => finished.size > 0)
      .map(({ simulator, finished, spentMs }) => {
        const [seeds, seconds] = [String(finished.size), (spentMs / 1_000).toFixed(0)];
        return `${simulator.padEnd(22)}${seeds.padStart(7)} seeds${seconds.padStart(7)} s`;
      });
  }

  /** Ignores the result of a simulator that is not selected. */
  #add(result: Result): Account | undefined {
    const account = this.#groups.flat().find(({ simulator }) => simulator === result.simulator);
    if (account === undefined) return undefined;
    account.finished.add(result.seed);
    account.spentMs += result.durationMs;
    if (result.finding !== undefined) this.findings.push(result);
    return account;
  }
}

/** Includes the running seeds, so that free workers do not all choose the same simulator. */
function estimateMs({ finished, runningCount, spentMs }: Account): number {
  return spentMs + runningCount * (finished.size === 0 ? firstSeedMs : spentMs / finished.size);
}

function sum<T>(items: readonly T[], measure: (item: T) => number): number {
  return items.reduce((total, item) => total + measure(item), 0);
}

function findLeast<T>(items: readonly T[], measure: (item: T) => number): T {
  return items.reduce((least, item) => (measure(item) < measure(least) ? item : least));
}
