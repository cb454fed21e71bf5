/** The recorded durations of test files, which order the queue and balance the rotation. */
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import type { Selection } from "./plan.ts";
import type { Kind } from "./tiers.ts";

/** Seconds by file or check, without the long tests and with a sample of them. */
export type Durations = Readonly<Record<"short" | "sample", Readonly<Record<string, number>>>>;

const durationsPath = "script/runner/durations.json";

/** What is expected of a file that is new, or too quick to be recorded. */
const defaultSeconds: Readonly<Partial<Record<Kind, number>>> = { unit: 0.5, cluster: 20 };
const recordedSecondsMin: Readonly<Partial<Record<Kind | "check", number>>> = { cluster: 0 };
const quickSeconds = 3;

export function expectSeconds(
  { kind, path, depth, hasLongTests }: Selection,
  { short, sample }: Durations,
): number {
  const unknownSeconds = defaultSeconds[kind] ?? quickSeconds;
  const seconds = short[path] ?? unknownSeconds;
  return depth === "short" || !hasLongTests
    ? seconds
    : (sample[path] ?? 2 * seconds + 4 * unknownSeconds);
}

export interface Measurement {
  readonly name: string;
  readonly kind: Kind | "check";
  readonly depth: keyof Durations;
  readonly seconds: number;
}

/** Replaces the durations that were measured, and drops those of files that are gone. */
export function mergeDurations(
  recorded: Durations,
  measurements: readonly Measurement[],
  exists: (name: string) => boolean,
): Durations {
  const merge = (depth: keyof Durations) => {
    const merged = new Map(Object.entries(recorded[depth]));
    for (const { name, kind, seconds } of measurements.filter((one) => one.depth === depth)) {
      if (seconds < (recordedSecondsMin[kind] ?? quickSeconds)) merged.delete(name);
      else merged.set(name, Math.ceil(seconds));
    }
    const kept = [...merged].filter(([name]) => exists(name));
    return Object.fromEntries(kept.sort(([a], [b]) => (a < b ? -1 : 1)));
  };
  return { short: merge("short"), sample: merge("sample") };
}

export function readDurations(): Durations {
  return JSON.parse(readFileSync(durationsPath, "utf8"));
}

export function recordDurations(measurements: readonly Measurement[]): void {
  const exists = (name: string) => !name.includes("/") || existsSync(name);
  const merged = mergeDurations(readDurations(), measurements, exists);
  writeFileSync(durationsPath, `${JSON.stringify(merged, null, 2)}\n`);
}
