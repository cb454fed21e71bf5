/** Predicts when a disk is full, from hourly readings of its free space. */
import { daySeconds, hourSeconds } from "./limits.ts";

export type DiskReading = readonly [time: number, availableBytes: number];

export interface DiskForecast {
  readonly bytesPerDay: number;
  readonly secondsLeft: number;
}

/** A longer trend is trusted further. The longest one also finds a growth that happens once a day. */
const trends = [
  { hours: 72, horizonDays: 7 },
  { hours: 24, horizonDays: 4 },
  { hours: 6, horizonDays: 2 },
];
/** A warning lasts until the forecast is this much better, so that it does not oscillate. */
const hysteresis = 1.5;

export function addDiskReading(
  readings: readonly DiskReading[],
  reading: DiskReading,
): readonly DiskReading[] {
  const [now] = reading;
  const kept = readings.filter(([time]) => time <= now && now - time <= 74 * hourSeconds);
  return now - (kept.at(-1)?.[0] ?? 0) >= hourSeconds ? [...kept, reading] : kept;
}

/**
 * Returns null unless the disk will be full soon. The rate is that of the slowest third of a
 * period, so one large file is no trend, and freeing space ends the warning at once.
 */
export function forecastDisk(
  readings: readonly DiskReading[],
  current: DiskReading,
  isWarning: boolean,
): DiskForecast | null {
  const [now, availableBytes] = current;
  for (const { hours, horizonDays } of trends) {
    const find = (thirds: number) =>
      readings.findLast(([time]) => time <= now - (thirds * hours * hourSeconds) / 3);
    const [first, second, third] = [3, 2, 1].map(find);
    const rate = Math.min(
      findRate(first, second),
      findRate(second, third),
      findRate(third, current),
    );
    const horizon = horizonDays * daySeconds * (isWarning ? hysteresis : 1);
    if (rate > 0 && availableBytes / rate < horizon) {
      return { bytesPerDay: rate * daySeconds, secondsLeft: availableBytes / rate };
    }
  }
  return null;
}

function findRate(earlier: DiskReading | undefined, later: DiskReading | undefined): number {
  if (earlier === undefined || later === undefined || earlier === later) return 0;
  return (earlier[1] - later[1]) / (later[0] - earlier[0]);
}
