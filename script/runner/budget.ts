/** Compares the time of a run with the budget. Exceeding it is a warning, because speed varies. */
import { createHash } from "node:crypto";
import type { Request } from "./request.ts";

/** The parts of a run. They overlap, so their minutes add up to more than those of the run. */
export type Part = "checks" | "unit" | "sim" | "native" | "cluster" | "long" | "guests";

type Budget = Readonly<Partial<Record<Part | "total", number>>>;

/** Minutes on the reference machine, without script/setup. A new test fits, or replaces one. */
const budgets: Readonly<Partial<Record<NonNullable<Request["tier"]>, Budget>>> = {
  quick: { total: 4, checks: 3, unit: 5, sim: 1, native: 1, cluster: 1 },
  all: { total: 26, checks: 12, unit: 12, sim: 8, native: 5, cluster: 80, long: 20 },
};

export interface Machine {
  readonly cpus: number;
  /** The CPU time of the calibration. */
  readonly calibrationMs: number;
}

export const referenceMachine: Machine = { cpus: 2, calibrationMs: 40 };

export interface Times {
  readonly totalSeconds: number;
  /** The sum of the durations of the jobs of each part. */
  readonly partSeconds: ReadonlyMap<Part, number>;
}

/** Returns the least CPU time of a few rounds of typical work, which other load barely changes. */
export function calibrate(): number {
  const rows = Array.from({ length: 2_000 }, (_, index) => ({ id: `row-${index}`, index }));
  const measure = () => {
    const before = process.cpuUsage();
    for (let round = 0; round < 50; round++) {
      const text = JSON.stringify(rows.toSorted((a, b) => (a.id < b.id ? -1 : 1)));
      createHash("sha256")
        .update(text)
        .update(String(JSON.parse(text).length))
        .digest();
    }
    const { user, system } = process.cpuUsage(before);
    return (user + system) / 1_000;
  };
  return Math.min(measure(), measure(), measure(), measure());
}

/** A selection of tests, a shard and a run with all long tests have no budget. */
export function findBudget({ tier, depth, shard }: Request): Budget {
  return (tier !== null && depth === "short" && shard.count === 1 && budgets[tier]) || {};
}

export function describeTimes(times: Times, budget: Budget, machine: Machine): string {
  const slowness = machine.calibrationMs / referenceMachine.calibrationMs;
  const rows = [...times.partSeconds, ["total", times.totalSeconds] as const].map(
    ([name, seconds]) => {
      const scale = name === "total" ? (slowness * referenceMachine.cpus) / machine.cpus : slowness;
      const minutesMax = (budget[name] ?? Number.NaN) * scale;
      const limit = Number.isNaN(minutesMax) ? "" : ` of ${minutesMax.toFixed(1)}`;
      const line = `  ${name.padEnd(8)}${(seconds / 60).toFixed(1).padStart(6)}${limit}`;
      return { name, line, isOver: seconds / 60 > minutesMax };
    },
  );
  const over = rows.filter(({ isOver }) => isOver).map(({ name }) => name);
  const speed = `${machine.cpus} CPUs that take ${slowness.toFixed(2)} times the reference time`;
  return [
    `Minutes, on ${speed} (the parts overlap):`,
    ...rows.map(({ line }) => line),
    ...(over.length > 0
      ? [`Warning: the budget in script/runner/budget.ts is exceeded: ${over.join(", ")}.`]
      : []),
  ].join("\n");
}
