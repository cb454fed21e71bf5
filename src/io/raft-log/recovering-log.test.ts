import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { createTestClock } from "../../manager/testing/clock.ts";
import { EMPTY_MEMBERSHIP } from "../../raft/membership.ts";
import type { SaveChange } from "../../raft/save-change.ts";
import { seededRandom } from "../../raft/testing/seeded-random.ts";
import type { Entry, Snapshot } from "../../raft/types.ts";
import { FaultyLogDisk } from "../testing/faulty-log-disk.ts";
import { openLogOn, openRecoveringLogOn } from "./raft-log.ts";
import { recover, segmentName } from "./recovery.ts";

const options = { segmentBytes: 512, freeMarginBytes: 0 };

function entry(index: number, term = 1): Entry {
  return { index, term, kind: "normal", data: new TextEncoder().encode(`entry ${index} ${term}`) };
}
function append(index: number): SaveChange {
  return { hardState: { term: 1, vote: null, commit: 0 }, entries: [entry(index)], snapshot: null };
}
function snapshot(index: number, term: number): Snapshot {
  return { index, term, membership: EMPTY_MEMBERSHIP, data: new Uint8Array(8) };
}

async function setUp(disk = new FaultyLogDisk()) {
  const clock = createTestClock();
  const log = await openRecoveringLogOn(disk, silentLog, clock, options);
  const wait = async (seconds: number): Promise<void> => {
    for (let second = 0; second < seconds; second += 1) {
      await clock.advance(1_000);
      await setImmediate();
    }
  };
  const durable = async () => (await recover(disk.afterPowerLoss(), silentLog))?.state;
  return { disk, log, wait, durable };
}

test("under random disk errors, saves resolve in order and the durable log equals the model", async () => {
  let failures = 0;
  for (let seed = 1; seed <= 60; seed += 1) {
    const random = seededRandom(seed);
    const { disk, log, wait, durable } = await setUp();
    disk.fault = () => (random.below(15) > 0 ? null : (["EIO", "EROFS"][random.below(2)] ?? null));
    let [term, base, committed, saves] = [1, 0, 0, 0];
    let entries: Entry[] = [];
    const resolved: number[] = [];
    for (let step = 0; step < 40; step += 1) {
      const kind = random.below(10);
      const last = entries.at(-1);
      if (kind === 0 && last !== undefined && resolved.length === saves) {
        [base, committed, entries] = [last.index, last.index, []];
        await log.compact(snapshot(base, last.term), base + 1).catch(() => {});
        continue;
      }
      const installs = kind === 1;
      if (installs) [base, entries] = [base + entries.length + 5, []];
      if (installs) committed = base;
      if (kind === 2) [term, entries] = [term + 1, entries.slice(0, random.below(3))];
      const added = [entry(base + entries.length + 1, term)];
      entries = [...entries, ...added];
      const hardState = { term, vote: null, commit: committed };
      const number = saves++;
      void log
        .save({ hardState, entries: added, snapshot: installs ? snapshot(base, term) : null })
        .then(() => resolved.push(number));
      await wait(random.below(3));
      if (log.writeError() !== null) failures += 1;
      if (resolved.length < saves) continue;
      const state = await durable();
      expect(state?.hardState.term, `seed ${seed}`).toBe(term);
      expect(
        state?.entries.filter(({ index }) => index > base),
        `seed ${seed}`,
      ).toEqual(entries);
    }
    disk.fault = () => null;
    await wait(10);
    expect(resolved, `seed ${seed}`).toEqual(Array.from({ length: saves }, (_, index) => index));
    expect((await durable())?.entries.filter(({ index }) => index > base)).toEqual(entries);
    await log.close();
  }
  expect(failures).toBeGreaterThan(100);
});

test("a log that has spent its reserve waits for space, and takes the reserve back", async () => {
  const { disk, log, wait, durable } = await setUp();
  await log.hasSpaceFor(0);
  disk.capacityBytes = 0;
  const saves = [];
  for (let index = 1; index <= 30; index += 1) {
    saves.push(log.save(append(index)));
    await wait(1);
  }
  expect(log.writeError()).toContain("ENOSPC");
  disk.capacityBytes = 100_000;
  await wait(5);
  await Promise.all(saves);
  expect([await log.hasSpaceFor(0), log.writeError()]).toEqual([true, null]);
  expect(log.reservedBytes()).toBeGreaterThanOrEqual(options.segmentBytes);
  expect((await durable())?.entries).toHaveLength(30);
});

async function readOnlyLog() {
  const disk = new FaultyLogDisk();
  const first = await openLogOn(disk, silentLog, options);
  await first.save(append(1));
  const withOneEntry = disk.get(segmentName(1)).slice();
  await first.save(append(2));
  await first.close();
  disk.fault = () => "EROFS";
  return { ...(await setUp(disk)), withOneEntry };
}

test("a log on a read-only disk is read, and is written once the disk allows it", async () => {
  const { disk, log, wait, durable } = await readOnlyLog();
  expect((await log.load()).entries).toHaveLength(2);
  expect(log.writeError()).toContain("EROFS");
  disk.fault = () => null;
  await wait(5);
  await log.save(append(3));
  expect((await durable())?.entries).toHaveLength(3);
});

test("a log gives up if its disk has lost an entry that was read from it", async () => {
  const { disk, log, wait, withOneEntry } = await readOnlyLog();
  disk.put(segmentName(1), withOneEntry);
  disk.fault = () => null;
  await wait(5);
  await expect(log.hasSpaceFor(0)).rejects.toThrow("entry 2 is no longer on the disk");
});

test("closing rejects the saves that wait for the disk", async () => {
  const { log } = await readOnlyLog();
  const rejected = expect(log.save(append(3))).rejects.toThrow("EROFS");
  await log.close();
  await rejected;
});
