/** Compares the reservations and limits of a service with what its tasks have used. */
import type { Resources } from "../../../model/resources.ts";
import type { Metrics, SizingJson } from "./json.ts";
import { daySeconds, hourSeconds } from "./limits.ts";

export interface Usage {
  readonly total: Metrics<number | null>;
  /** The time in which a task ran. */
  readonly seconds: number;
  /** The throttling since the CPU limit was last changed. */
  readonly throttled: number;
}

const mebibyte = 1024 * 1024;
/** A task uses more while it starts, so a shorter time says nothing. */
const observedSecondsMin = 300;
/** A setting is far from the use if it differs by this factor. */
const farFactor = 4;
const throttledShareMax = 0.25;

export function adviseOnSize(
  reserved: Partial<Resources>,
  limit: Partial<Resources>,
  { total, seconds, throttled }: Usage,
): readonly SizingJson[] {
  const { Replicas, CPU, Memory, TaskCPUMax, TaskMemoryMax } = total;
  if (seconds < observedSecondsMin || !Replicas || !TaskMemoryMax) return [];
  const [meanCpus, meanBytes] = [(CPU ?? 0) / Replicas, (Memory ?? 0) / Replicas];
  const [peakCpus, peakBytes] = [Math.max(TaskCPUMax ?? 0, meanCpus), TaskMemoryMax];
  const [reservedCpus = 0, limitCpus = 0] = [reserved, limit].map(
    ({ nanoCpus = 0 }) => nanoCpus / 1e9,
  );
  const [reservedBytes = 0, limitBytes = 0] = [reserved.memoryBytes, limit.memoryBytes];
  const period = `in ${formatPeriod(seconds)}`;
  const advice: SizingJson[] = [];
  const add = (Flag: string, Value: string, finding: string) =>
    advice.push({ Flag, Value, Text: `${finding}. Consider ${Flag} ${Value}.` });
  // A reservation must not exceed its limit, and a limit must not fall below its reservation.
  const cpus = (value: number, max = 0) =>
    String(Math.min(Math.max(1, Math.ceil(value * 20)) / 20, max || Infinity));
  const bytes = (value: number, max = 0) =>
    `${Math.floor(Math.min(Math.ceil(value / mebibyte / 16) * 16, max / mebibyte || Infinity))}M`;

  if (limitCpus > 0 && throttled > throttledShareMax) {
    add(
      "--limit-cpu",
      cpus(2 * limitCpus),
      `The limit of ${limitCpus} CPUs has throttled the tasks in ${Math.round(throttled * 100)}% of their busy periods`,
    );
  }
  if (limitBytes > 0 && peakBytes > 0.9 * limitBytes) {
    add(
      "--limit-memory",
      bytes(1.5 * peakBytes),
      `A task has used ${formatMib(peakBytes)} ${period}, and is killed at the limit of ${formatMib(limitBytes)}`,
    );
  }
  if (reservedCpus > 0 && meanCpus > 2 * reservedCpus + 0.05 && reservedCpus !== limitCpus) {
    add(
      "--reserve-cpu",
      cpus(meanCpus, limitCpus),
      `A task has used ${meanCpus.toFixed(2)} CPUs on average ${period}, but reserves only ${reservedCpus}`,
    );
  }
  if (reservedBytes > 0 && meanBytes > 1.5 * reservedBytes && reservedBytes !== limitBytes) {
    add(
      "--reserve-memory",
      bytes(meanBytes, limitBytes),
      `A task has used ${formatMib(meanBytes)} on average ${period}, but reserves only ${formatMib(reservedBytes)}`,
    );
  }
  // Less is advised only after the service has seen the busiest hour of a day.
  if (seconds < daySeconds) return advice;
  if (reservedCpus >= 0.25 && reservedCpus > farFactor * peakCpus) {
    add(
      "--reserve-cpu",
      cpus(1.5 * peakCpus),
      `A task reserves ${reservedCpus} CPUs, but has used at most ${peakCpus.toFixed(2)} ${period}`,
    );
  }
  const atMost = `has used at most ${formatMib(peakBytes)} ${period}`;
  if (reservedBytes >= 128 * mebibyte && reservedBytes > farFactor * peakBytes) {
    add(
      "--reserve-memory",
      bytes(1.5 * peakBytes),
      `A task reserves ${formatMib(reservedBytes)}, but ${atMost}`,
    );
  }
  const safeBytes = Math.max(3 * peakBytes, reservedBytes, 128 * mebibyte);
  if (limitBytes >= farFactor * safeBytes) {
    add(
      "--limit-memory",
      bytes(safeBytes),
      `A task may use ${formatMib(limitBytes)}, but ${atMost}`,
    );
  }
  return advice;
}

function formatMib(bytes: number): string {
  return `${Math.ceil(bytes / mebibyte)} MiB`;
}

export function formatPeriod(seconds: number): string {
  if (seconds >= 2 * daySeconds) return `${Math.round(seconds / daySeconds)} days`;
  if (seconds >= 2 * hourSeconds) return `${Math.round(seconds / hourSeconds)} hours`;
  return `${Math.max(2, Math.round(seconds / 60))} minutes`;
}
