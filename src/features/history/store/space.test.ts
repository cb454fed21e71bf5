import { readdirSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { monitorEventLoopDelay } from "node:perf_hooks";
import { expect, test } from "vitest";
import { runToCompletion } from "../../../lib/steps.ts";
import { daySeconds, historyBytesMax, seriesMax } from "../model/limits.ts";
import { createPoint, floorTo, read } from "../model/point.ts";
import { Spool } from "../node/spool.ts";
import { fillStore, listServices } from "../testing/busy-month.ts";
import { createDirectory, HistorySwarm } from "../testing/history-swarm.ts";
import { type Addition, emptyBlock, mergeBlock, readPoints } from "./block.ts";

const serviceCount = process.env["SHOAL_LONG_TESTS"] === "1" ? 200 : 10;
const measure = (directory: string) =>
  readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);

async function fill(count: number, days: number, diskBytes: number) {
  const { n1, cluster } = new HistorySwarm();
  const end = floorTo(cluster.clock.now() / 1000, daySeconds);
  cluster.clock.jump(end * 1000 - cluster.clock.now());
  n1.disk.sizeBytes = diskBytes;
  await n1.store.open("c");
  const blocks = join(n1.directory, "blocks");
  writeFileSync(join(blocks, "notes.1"), "");
  await fillStore(n1.store, listServices(count), days, end);
  return { node: n1, blocks, end };
}

test(`30 days of ${serviceCount} busy services are complete within their share of the space for 200`, {
  timeout: 600_000,
}, async () => {
  const { node, blocks, end } = await fill(serviceCount, 32, 1e11);
  expect(measure(blocks)).toBeLessThan((historyBytesMax * serviceCount) / 200);
  const delay = monitorEventLoopDelay();
  delay.enable();
  const startedAt = performance.now();
  const { Series } = await node.series(30 * 1_440, { by: "stack", stack: "stack1" });
  const queryMs = Math.round(performance.now() - startedAt);
  expect(Series[0]?.Values.Replicas).toEqual(new Array(1_440).fill(15));
  expect((await node.series(1_440, { points: 0 })).Series).toHaveLength(serviceCount);
  delay.disable();
  process.stdout.write(
    `${measure(blocks) >> 20} MiB; a stack's month in ${queryMs} ms; longest pause ${Math.round(delay.max / 1e6)} ms\n`,
  );
  await node.store.expire(end + 31 * daySeconds);
  expect(readdirSync(blocks).sort()).toEqual(["notes.1", "state.json"]);
});

test("on a small disk the oldest data gives way, and a foreign file stays", {
  timeout: 60_000,
}, async () => {
  const { node, blocks } = await fill(1, 10, 2e7);
  expect(measure(blocks)).toBeLessThan(4e5 + 1_000);
  const replicas = (await node.series(10 * 1_440)).Series[0]?.Values.Replicas;
  expect([replicas?.at(0), replicas?.at(-1)]).toEqual([null, 3]);
  await node.store.open("another swarm");
  expect(readdirSync(blocks).sort()).toEqual(["notes.1", "state.json"]);
});

test.each([1_500, 8_000])(
  "of %i services the smallest are summed as other, and nothing is lost",
  (count) => {
    const points: Addition["points"] = listServices(count).map((service, index) => [
      service,
      createPoint({ from: 0, to: 60 }, { cpuUs: index + 1, restarts: 1 }),
    ]);
    const { series } = runToCompletion(
      mergeBlock(emptyBlock, 60, [{ source: "s", sequence: 1, points, events: [] }]),
    );
    const sum = (list: typeof series) =>
      list.flatMap(readPoints).reduce((total, point) => total + read(point, "restarts"), 0);
    expect(series.length).toBeLessThanOrEqual(2 * seriesMax + 1);
    expect(
      series.filter(({ subject }) => subject.name !== "other").map(({ subject }) => subject),
    ).toEqual(listServices(count).slice(-seriesMax));
    expect(sum(series)).toBe(count);
    expect(
      sum(series.filter(({ subject }) => subject.stack === `stack${(count - seriesMax) / 5 - 1}`)),
    ).toBe(5);
  },
);

test("a spool keeps its newest batches within its share of the disk", async () => {
  const directory = createDirectory();
  const spool = new Spool(directory);
  for (let sequence = 1; sequence <= 20; sequence++)
    await spool.append(
      { sequence, series: [], events: [] },
      { sizeBytes: 300 * 4_096, availableBytes: 1e9 },
    );
  expect((await spool.read(0)).batches.map(({ sequence }) => sequence)).toEqual([18, 19, 20]);
  expect(readdirSync(directory)).toHaveLength(3);
});
