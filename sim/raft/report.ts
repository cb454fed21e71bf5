/**
 * Aggregates the results of many Raft simulator seeds, and formats them as terminal output or as a
 * table for docs/.
 */
import { addCounts, type Counts, counterNames, createCounts } from "./counts.ts";
import type { RaftRun } from "./simulation.ts";

/** The totals of all seeds that have run. */
export class RaftReport {
  seeds = 0;
  nodeTicks = 0;
  events = 0;
  simulatedMs = 0;
  slowestRecoveryMs = 0;
  readonly violations: number[] = [];
  readonly counts: Counts = createCounts();
  #traceHash = 0;

  add(run: RaftRun): void {
    this.seeds += 1;
    this.nodeTicks += run.nodeTicks;
    this.events += run.events;
    this.simulatedMs += run.simulatedMs;
    this.slowestRecoveryMs = Math.max(this.slowestRecoveryMs, run.recoveryMs);
    if (run.violation !== null) this.violations.push(run.seed);
    addCounts(this.counts, run.counts);
    this.#traceHash = (Math.imul(this.#traceHash, 31) + Number.parseInt(run.traceHash, 16)) >>> 0;
  }

  /**
   * Returns the report as label and value pairs. `seconds` is the wall time, and `cpuSeconds` is
   * the CPU time.
   */
  rows(seconds: number, cpuSeconds: number): readonly (readonly [string, string])[] {
    return [
      ["scenario", "raft"],
      ["seeds", formatCount(this.seeds)],
      ["wall time", `${seconds.toFixed(1)} s`],
      ["CPU time", `${cpuSeconds.toFixed(1)} s`],
      ["simulated time", `${formatCount(this.simulatedMs / 1_000)} s`],
      ["node-ticks", formatCount(this.nodeTicks)],
      ["node-ticks per second", formatCount(this.nodeTicks / seconds)],
      ["events", `${formatCount(this.events)} (${formatCount(this.events / seconds)} per second)`],
      ...counterNames().map((name) => [name, formatCount(this.counts[name])] as const),
      ["slowest recovery after healing", `${(this.slowestRecoveryMs / 1_000).toFixed(1)} s`],
      ["trace of all seeds", this.#traceHash.toString(16).padStart(8, "0")],
      ["violations", formatCount(this.violations.length)],
    ];
  }
}

export function formatText(rows: readonly (readonly [string, string])[]): string {
  return rows.map(([label, value]) => `${label.padEnd(48)}${value}\n`).join("");
}

export function formatMarkdown(rows: readonly (readonly [string, string])[]): string {
  const lines = rows.map(([label, value]) => `| ${label} | ${value} |\n`).join("");
  return `| metric | value |\n|---|---:|\n${lines}`;
}

function formatCount(value: number): string {
  return Math.round(value).toLocaleString("en-US");
}
