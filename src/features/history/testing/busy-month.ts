/** Fills a store with the history of services that are busy at all times, each with a route and 20 paths. */
import { type Batch, Measurements, type Subject } from "../model/batch.ts";
import { daySeconds, hourSeconds } from "../model/limits.ts";
import { addValue, createPoint, field } from "../model/point.ts";
import type { HistoryStore } from "../store/history-store.ts";

/** What is too old for the fine tiers is generated in the steps of the coarse ones. */
export async function fillStore(
  store: HistoryStore,
  services: readonly Subject[],
  days: number,
  end: number,
): Promise<void> {
  let seed = 1;
  const vary = (value: number) => {
    seed = (seed * 48_271) % 2_147_483_647;
    return Math.round(value * (0.5 + seed / 2_147_483_647));
  };
  const traffic = (from: number, seconds: number, rate: number) => {
    const count = seconds * rate;
    const point = createPoint(
      { from, to: from + seconds },
      { errors: vary(count / 100), totalMs: vary(count * 40) },
    );
    for (let bucket = 0; bucket < 11; bucket++)
      addValue(point, field.latencies + bucket, vary(count / 2 ** (bucket + 1)));
    return point;
  };
  for (let start = end - days * daySeconds; start < end;) {
    const isRecent = end - start <= 30 * hourSeconds;
    const [step, pathStep, length] = isRecent
      ? [60, 300, 2 * hourSeconds]
      : [900, 3 * hourSeconds, 6 * hourSeconds];
    const into = new Measurements();
    for (const [index, service] of services.entries()) {
      for (let from = start; from < start + length; from += step) {
        const period = { from, to: from + step };
        const seconds = 3 * step;
        into.add(
          service,
          createPoint(period, {
            seconds,
            taskSeconds: seconds,
            cpuUs: vary(seconds * 2e5),
            memory: vary(seconds * 5e5),
            periods: 10 * seconds,
            throttledPeriods: vary(seconds),
            milliCpusMax: vary(400),
            memoryKibMax: vary(6e5),
          }),
        );
        into.add(
          { ...service, kind: "route", detail: `site${index}.example.com` },
          traffic(from, step, 20),
        );
        if (index % 4 === 0)
          into.add(
            { ...service, kind: "volume" },
            createPoint(period, { seconds: step, disk: vary(step * 1e7) }),
          );
        for (let path = 0; (from - start) % pathStep === 0 && path < 20; path++) {
          into.add(
            { ...service, kind: "path", detail: `/api/v1/resource-${path}/*` },
            traffic(from, pathStep, 1),
          );
        }
      }
    }
    start += length;
    const batches: Batch[] = [{ sequence: start, series: [...into.pack()], events: [] }];
    // The delivery of an old period is late, so that it skips the fine tiers.
    const now = isRecent ? start : start + 26 * hourSeconds;
    await store.add(
      [{ nodeId: "generated", source: "generated", batches, shift: 0 }],
      now,
      () => true,
    );
    await store.expire(start);
  }
}

/** Each stack has five of them. */
export function listServices(count: number): Subject[] {
  return Array.from({ length: count }, (_, index) => {
    const stack = `stack${Math.floor(index / 5)}`;
    return {
      kind: "service",
      id: String(index).padStart(25, "x"),
      name: `${stack}_service${index}`,
      stack,
      detail: "",
    };
  });
}
