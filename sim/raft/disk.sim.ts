// Verifies that the simulated disk keeps synced data and can lose unsynced data, using scripted
// writes, power failures and sync failures.
import { expect, test } from "vitest";
import type { LogDisk } from "../../src/io/raft-log/log-disk.ts";
import { createRandom } from "../random.ts";
import { type DiskTraits, SimDisk } from "./disk.ts";
import { createEventQueue, type EventQueue } from "./event-queue.ts";
import { SimProcess } from "./process.ts";

const traits: DiskTraits = { latencyMsMax: 3, pageBytes: 512, lostPagesLookClean: true };

function disk(seed: number, change: Partial<DiskTraits> = {}) {
  const eventQueue = createEventQueue();
  const sim = new SimDisk(eventQueue, createRandom(seed), { ...traits, ...change });
  const process = new SimProcess();
  return { eventQueue, sim, process, log: sim.attach(process) };
}

async function until<T>(eventQueue: EventQueue, work: Promise<T>): Promise<T> {
  let over = false;
  const ended = work.finally(() => {
    over = true;
  });
  ended.catch(() => {});
  eventQueue.requestMicrotaskFlush();
  await eventQueue.run(eventQueue.now + 5_000, () => over);
  return ended;
}

async function createFile(eventQueue: EventQueue, log: LogDisk, name: string, bytes: number) {
  await until(eventQueue, log.create(name, new Uint8Array(0), bytes));
  await until(eventQueue, log.syncDirectory());
  return until(eventQueue, log.open(name));
}

const read = (sim: SimDisk, name: string): Promise<Uint8Array> => sim.view().read(name);

test("synced data survives a power failure, regardless of other writes", async () => {
  for (let seed = 1; seed <= 50; seed += 1) {
    const { eventQueue, sim, log } = disk(seed);
    const file = await createFile(eventQueue, log, "a", 4096);
    file.write(new Uint8Array(1000).fill(1), 0);
    await until(eventQueue, file.sync());
    file.write(new Uint8Array(1000).fill(2), 1000);
    sim.powerOff();
    const bytes = await read(sim, "a");
    expect(bytes.subarray(0, 1000).every((byte) => byte === 1)).toBe(true);
    expect(bytes.subarray(1000, 2000).every((byte) => byte === 0 || byte === 2)).toBe(true);
  }
});

test("a power failure may keep none, some or all of the unsynced pages", async () => {
  const seen = new Set<number>();
  for (let seed = 1; seed <= 60; seed += 1) {
    const { eventQueue, sim, log } = disk(seed);
    const file = await createFile(eventQueue, log, "a", 4096);
    file.write(new Uint8Array(1024).fill(7), 512);
    sim.powerOff();
    const bytes = await read(sim, "a");
    seen.add((bytes[512] === 7 ? 1 : 0) + (bytes[1024] === 7 ? 2 : 0));
  }
  expect([...seen].sort()).toEqual([0, 1, 2, 3]);
});

test("a file name is durable only after its directory is synced", async () => {
  let kept = 0;
  for (let seed = 1; seed <= 40; seed += 1) {
    const { eventQueue, sim, log } = disk(seed);
    await createFile(eventQueue, log, "a", 512);
    await until(eventQueue, log.rename("a", "b"));
    sim.powerOff();
    const names = await sim.view().list();
    expect(names).toHaveLength(1);
    if (names[0] === "b") kept += 1;
  }
  expect(kept).toBeGreaterThan(0);
  expect(kept).toBeLessThan(40);
});

test("a failed sync loses pages that remain in the cache, and a later sync does not restore them", async () => {
  let lost = 0;
  for (let seed = 1; seed <= 40; seed += 1) {
    const { eventQueue, sim, log } = disk(seed);
    const file = await createFile(eventQueue, log, "a", 512);
    file.write(new Uint8Array(100).fill(9), 0);
    sim.failNext = "sync";
    await expect(until(eventQueue, file.sync())).rejects.toThrow(/EIO/);
    expect(sim.syncFailed).toBe(true);
    await until(eventQueue, file.sync());
    expect((await read(sim, "a"))[0]).toBe(9);
    sim.powerOff();
    if ((await read(sim, "a"))[0] === 0) lost += 1;
  }
  expect(lost).toBeGreaterThan(5);
  expect(lost).toBeLessThan(35);
});

test("a page that is rewritten after a failed sync is durable after the next sync", async () => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const { eventQueue, sim, log } = disk(seed);
    const file = await createFile(eventQueue, log, "a", 512);
    file.write(new Uint8Array(100).fill(9), 0);
    sim.failNext = "sync";
    await expect(until(eventQueue, file.sync())).rejects.toThrow(/EIO/);
    file.write(new Uint8Array(1).fill(9), 0);
    await until(eventQueue, file.sync());
    sim.powerOff();
    expect((await read(sim, "a"))[99]).toBe(9);
  }
});

test("a full disk rejects allocations, and a dead process receives no results", async () => {
  const { eventQueue, sim, process, log } = disk(1);
  await createFile(eventQueue, log, "a", 512);
  sim.fill(100);
  await expect(until(eventQueue, log.create("b", new Uint8Array(0), 512))).rejects.toThrow(
    /ENOSPC/,
  );
  let heard = false;
  log.list().then(
    () => {
      heard = true;
    },
    () => {},
  );
  process.end();
  sim.kill();
  await eventQueue.run(eventQueue.now + 100, () => false);
  expect(heard).toBe(false);
});
