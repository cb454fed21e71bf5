import { link, mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { Clock, InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import {
  describeLargestInodeUse,
  describeLargestUse,
  formatDiskSize,
} from "../../model/disk-usage.ts";
import { walkDirectory } from "../adapters/disk-usage/walk.ts";
import { createDiskMeter } from "./disk-usage.ts";
import { createLargestDiskUse } from "./largest-disk-use.ts";

const megabyte = 1_000_000;

async function createMeter(durationMsMax = 10_000) {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-disk-usage-"));
  onTestFinished(() => rm(dataRoot, { recursive: true }));
  const megabytes = {
    "containers/a/a-json.log": 1,
    "containers/a/a-json.log.1": 2,
    "containers/a/a-json.log.2.gz": 1,
    "containers/a/rootfs/upper/tmp/a-json.log": 2,
    "volumes/db/_data/table": 3,
    "volumes/nfs/_data/remote": 5,
    "volumes/.copies/c/_data/table": 1,
    "layers/sha256/x/bin/sh": 1,
    "notes/dump": 5,
  };
  for (const [path, size] of Object.entries(megabytes)) {
    await mkdir(dirname(join(dataRoot, path)), { recursive: true });
    await writeFile(join(dataRoot, path), Buffer.alloc(size * megabyte, 1));
  }
  await link(join(dataRoot, "volumes/db/_data/table"), join(dataRoot, "volumes/db/_data/link"));
  await symlink(join(dataRoot, "notes"), join(dataRoot, "volumes/db/_data/notes"));
  const volumes = [
    { name: "db", options: {} },
    { name: "nfs", options: { device: ":/export" } },
  ];
  return createDiskMeter({
    dataRoot,
    engine: {
      list: async () => [{ id: "a", name: "web.1.abc", logPath: "/old/containers/a/a-json.log" }],
      volumes: { list: () => volumes },
    },
    measure: async (request) => walkDirectory({ ...request, durationMsMax }),
  });
}

test("each file counts once, for its log, layer or volume, and mounts and links are not entered", async () => {
  const usage = await (await createMeter())();
  const round = (bytes: number) => Math.round(bytes / megabyte);
  expect(usage.largest.slice(0, 3).map((use) => [use.kind, use.name, round(use.bytes)])).toEqual([
    ["logs", "web.1.abc", 4],
    ["volumes", "db", 3],
    ["layers", "web.1.abc", 2],
  ]);
  const { images, volumes, copies, other } = usage.bytesByKind;
  expect([images, volumes, copies, other].map(round)).toEqual([1, 3, 1, 0]);
  const withForeign = (foreign: number) =>
    describeLargestUse({ ...usage, bytesByKind: { ...usage.bytesByKind, foreign } });
  expect(withForeign(0)).toMatch(/^the log of container web\.1\.abc \(4(\.\d+)? MB\)$/);
  expect(withForeign(530 * megabyte)).toBe("files that do not belong to Shoal (530 MB)");
});

test("a measurement that runs out of time does not blame foreign files", async () => {
  const usage = await (await createMeter(-1))();
  expect([usage.isComplete, describeLargestUse(usage)]).toEqual([false, null]);
  expect(describeLargestInodeUse(usage)).toBeNull();
});

test("the use with the most files is named for a lack of inodes", async () => {
  const measure = createDiskMeter({
    dataRoot: tmpdir(),
    engine: { list: async () => [], volumes: { list: () => [{ name: "mail", options: {} }] } },
    measure: async ({ paths }) => ({
      bytes: paths.map(() => 0),
      inodes: paths.map((path) => (path === "volumes/mail" ? 1e12 : 1)),
      isComplete: true,
    }),
  });
  expect(describeLargestInodeUse(await measure())).toBe(`volume mail (${1e12} inodes)`);
});

test("a failed measurement yields null, and a slow one is repeated less often", async () => {
  let now = 0;
  let measurements = 0;
  const clock: Clock = { now: () => now as InstantMs, wakeAt: () => () => {} };
  const measure = () => {
    measurements++;
    now += 10_000;
    return Promise.reject(new Error("timeout"));
  };
  const largestDiskUse = createLargestDiskUse(measure, clock, silentLog);
  const counts: number[] = [];
  for (const pauseMs of [0, 299_000, 1_000]) {
    now += pauseMs;
    expect(await largestDiskUse()).toBeNull();
    counts.push(measurements);
  }
  expect(counts).toEqual([1, 1, 2]);
});

test.each([
  [0, "0 B"],
  [999_600, "1 MB"],
  [3_140_000_000, "3.14 GB"],
])("%d bytes are %s", (bytes, text) => {
  expect(formatDiskSize(bytes)).toBe(text);
});
