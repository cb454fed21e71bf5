// Regression tests for log bugs that the simulator found. Each test replays the sequence of events
// on the simulated disk.
import { expect, test } from "vitest";
import { openLogOn } from "../../src/io/raft-log/raft-log.ts";
import type { RaftLog } from "../../src/io/raft-log/segmented-log.ts";
import { silentLog } from "../../src/lib/log.ts";
import type { Entry, Snapshot } from "../../src/raft/types.ts";
import { createRandom } from "../random.ts";
import { SimDisk } from "./disk.ts";
import { createEventQueue, type EventQueue } from "./event-queue.ts";
import { SimProcess } from "./process.ts";

const snapshot: Snapshot = {
  index: 1,
  term: 1,
  membership: { voters: ["a"], outgoing: [], learners: [], learnersNext: [], autoLeave: false },
  data: new Uint8Array(0),
};
const big: Entry = { index: 2, term: 2, kind: "normal", data: new Uint8Array(900).fill(3) };

function place(seed: number) {
  const eventQueue = createEventQueue();
  const traits = { latencyMsMax: 5, pageBytes: 512, lostPagesLookClean: true };
  const disk = new SimDisk(eventQueue, createRandom(seed), traits);
  let process = new SimProcess();
  return {
    eventQueue,
    disk,
    open: (): Promise<RaftLog> =>
      until(eventQueue, openLogOn(disk.attach(process), silentLog, { segmentBytes: 1024 })),
    powerOff(): void {
      process.end();
      disk.powerOff();
      process = new SimProcess();
    },
    kill(): void {
      process.end();
      disk.kill();
      process = new SimProcess();
    },
  };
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

test("a segment with a torn first record does not outlive the segment that holds the term and snapshot", async () => {
  let begun = 0;
  for (let seed = 1; seed <= 60; seed += 1) {
    const { eventQueue, disk, open, powerOff } = place(seed);
    const first = await open();
    await first.load();
    const hardState = { term: 1, vote: null, commit: 1 };
    await until(eventQueue, first.save({ hardState, entries: [], snapshot }));
    const voted = { term: 2, vote: "a", commit: 1 };
    await until(eventQueue, first.save({ hardState: voted, entries: [], snapshot: null }));
    // The entry does not fit in the remaining space, so it starts a new segment.
    first.save({ hardState: null, entries: [big], snapshot: null }).catch(() => {});
    eventQueue.requestMicrotaskFlush();
    for (let ms = 0; ms < 40 && (await disk.view().list()).length < 4; ms += 1)
      await eventQueue.run(eventQueue.now + 1, () => false);
    powerOff();
    if ((await disk.view().list()).includes("segment-0000000000000002")) begun += 1;
    for (let again = 0; again < 2; again += 1) {
      const log = await open();
      const state = await log.load();
      expect(state.hardState).toEqual(voted);
      expect(state.snapshot?.index).toBe(1);
      await eventQueue.run(eventQueue.now + 100, () => false);
      powerOff();
    }
  }
  expect(begun).toBeGreaterThan(5);
});

test("data that a failed sync left only in the cache is durable after the next start", async () => {
  let read = 0;
  for (let seed = 1; seed <= 40; seed += 1) {
    const { eventQueue, disk, open, kill, powerOff } = place(seed);
    const first = await open();
    await first.load();
    disk.failNext = "sync";
    const hardState = { term: 5, vote: "a", commit: 0 };
    const saved = until(eventQueue, first.save({ hardState, entries: [], snapshot: null }));
    await expect(saved).rejects.toThrow(/EIO/);
    kill();
    const second = await open();
    const { term } = (await second.load()).hardState;
    if (term === 5) read += 1;
    powerOff();
    const third = await open();
    expect((await third.load()).hardState.term).toBe(term);
  }
  expect(read).toBeGreaterThan(5);
});
