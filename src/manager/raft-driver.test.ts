// Checks the driver's guarantees about ordering, timing and limits. The tests use a scripted core,
// and control the completion of saves and each event loop iteration.
import { expect, test } from "vitest";
import { failure } from "../lib/errors.ts";
import type { Entry, Ready } from "../raft/types.ts";
import {
  appliesPerTurnBytesMax,
  appliesPerTurnMax,
  commitNoticeMs,
  deferAppendsMs,
  deferredCommitTimeoutMs,
  savesBytesMax,
  savesInFlightMax,
  tickMs,
} from "./limits.ts";
import { settle } from "./testing/clock.ts";
import {
  append,
  DriverHarness,
  emptyReady,
  entries,
  entry,
  membership,
  readyWithSave,
  reply,
  snapshotAt,
  storageAck,
} from "./testing/driver-harness.ts";
import { createTestRandom } from "./testing/random.ts";

test("sends appends before it saves, and replies after", async () => {
  const bench = await new DriverHarness().started();
  const list = [entry(1)];
  expect(await bench.turn(readyWithSave(list, { messages: [append(list)] }))).toEqual([
    "send append 1 commit 0",
    "save 1",
  ]);
  expect(await bench.completeSaves(0)).toEqual(["send reply 1", "saved 1"]);
});

test("replies immediately after a synchronous save, before applying anything", async () => {
  const bench = await new DriverHarness().started();
  bench.saveNowResult = true;
  const committed = { committed: [entry(1)] };
  expect(await bench.turn(readyWithSave([entry(1)]), readyWithSave([entry(2)], committed))).toEqual(
    [
      "save now 1",
      "send reply 1",
      "saved 1",
      "save now 2",
      "send reply 2",
      "saved 2",
      "apply 1-1",
      "applied 1",
    ],
  );
});

test("does not save synchronously on the leader or while another save is in flight", async () => {
  const bench = await new DriverHarness().started();
  bench.saveNowResult = true;
  expect(await bench.turn(readyWithSave([entry(1)], { messagesAfterAppend: [] }))).toEqual([
    "save 1",
  ]);
  expect(await bench.turn(readyWithSave([entry(2)]))).toEqual(["save 2"]);
  expect(await bench.completeSaves(0, 1)).toEqual(["saved 1", "send reply 2", "saved 2"]);
  expect(await bench.turn(readyWithSave([entry(3)]))).toEqual([
    "save now 3",
    "send reply 3",
    "saved 3",
  ]);
});

test("sends and applies nothing after a failed synchronous save", async () => {
  const bench = await new DriverHarness().started();
  bench.saveNowResult = failure("internal", "the disk");
  const next = readyWithSave([entry(2)], { messages: [append([entry(2)])], committed: [entry(1)] });
  expect(await bench.turn(readyWithSave([entry(1)], { committed: [entry(1)] }), next)).toEqual([
    "save now 1",
    "fatal the disk",
  ]);
  expect(bench.driver.running).toBe(false);
  expect(await bench.turn(next)).toEqual([]);
});

test("continues while a save is in flight, and acknowledges saves in order", async () => {
  const bench = await new DriverHarness().started();
  await bench.turn(readyWithSave([entry(1)]));
  expect(await bench.turn(readyWithSave([entry(2)], { messages: [append([entry(2)])] }))).toEqual([
    "send append 1 commit 0",
    "save 2",
  ]);
  // Even if the storage completes out of order, the second save is not acknowledged before the
  // first.
  expect(await bench.completeSaves(1)).toEqual([]);
  expect(await bench.completeSaves(0)).toEqual([
    "send reply 1",
    "saved 1",
    "send reply 2",
    "saved 2",
  ]);
});

test("sends replies that need no save after the last earlier save, or immediately if there is none", async () => {
  const bench = await new DriverHarness().started();
  await bench.turn(readyWithSave([entry(1)]));
  const waits: Ready = { ...emptyReady, messagesAfterAppend: [reply(9)], save: storageAck(9) };
  expect(await bench.turn(waits)).toEqual([]);
  expect(await bench.completeSaves(0)).toEqual([
    "send reply 1",
    "saved 1",
    "send reply 9",
    "saved 9",
  ]);
  expect(await bench.turn(waits)).toEqual(["send reply 9", "saved 9"]);
});

test("a commit index alone is saved only with the next save or on stop", async () => {
  const bench = await new DriverHarness().started();
  const commit = (index: number) => ({ term: 1, vote: null, commit: index });
  expect(await bench.turn({ ...emptyReady, hardState: commit(5) })).toEqual([]);
  await bench.turn(readyWithSave([entry(6)]));
  expect(bench.saves[0]?.change.hardState).toEqual(commit(5));
  await bench.completeSaves(0);
  await bench.turn({ ...emptyReady, hardState: commit(6) });
  const stopped = bench.driver.stop();
  await bench.completeSaves(1);
  await stopped;
  expect(bench.saves[1]?.change.hardState).toEqual(commit(6));
});

test(`beyond ${savesInFlightMax} saves the rest is gathered into one, and ends as if saved one by one`, async () => {
  const bench = await new DriverHarness().started();
  const random = createTestRandom(7);
  /** The entries that a disk would hold without batching, as a reference for batched saves. */
  const oneByOne: Entry[] = [];
  const write = (to: Entry[], list: readonly Entry[]): void => {
    const first = list[0];
    if (first !== undefined) to.length = first.index - 1;
    to.push(...list);
  };
  for (let n = 0; n < savesInFlightMax + 200; n += 1) {
    // Occasionally, a new leader's entries replace part of the tail.
    const from = Math.max(1, oneByOne.length + 1 - (random.below(5) === 0 ? random.below(4) : 0));
    const list = Array.from({ length: 1 + random.below(3) }, (_, at) => entry(from + at, 1, n + 1));
    write(oneByOne, list);
    await bench.turn(readyWithSave(list));
  }
  expect(bench.saves.length).toBe(savesInFlightMax);
  bench.takeEvents();
  await bench.completeSaves(...bench.saves.keys());
  expect(bench.saves.length).toBe(savesInFlightMax + 1);
  await bench.completeSaves(savesInFlightMax);
  const disk: Entry[] = [];
  for (const { change } of bench.saves) write(disk, change.entries);
  expect(disk).toEqual(oneByOne);
});

test("a snapshot in a batched save replaces earlier entries and keeps later ones", async () => {
  const bench = await new DriverHarness().started();
  for (let n = 1; n <= savesInFlightMax; n += 1) await bench.turn(readyWithSave([entry(n)]));
  await bench.turn(readyWithSave([entry(savesInFlightMax + 1)]));
  const arrived = { ...storageAck(0), snapshotIndex: 500 };
  await bench.turn({ ...readyWithSave([]), snapshot: snapshotAt(500), save: arrived });
  await bench.turn(readyWithSave([entry(501)]));
  await bench.completeSaves(...bench.saves.keys());
  bench.takeEvents();
  const last = bench.saves.at(-1)?.change;
  expect(last?.snapshot?.index).toBe(500);
  expect(last?.entries.map(({ index }) => index)).toEqual([501]);
  expect(await bench.completeSaves(savesInFlightMax)).toContain("install 500");
});

test(`takes no new work while more than ${savesBytesMax} bytes are being saved`, async () => {
  const bench = await new DriverHarness().started();
  await bench.turn(readyWithSave([entry(1, savesBytesMax)]));
  expect(await bench.turn(readyWithSave([entry(2)]))).toEqual([]);
  await bench.completeSaves(0);
  expect(await bench.turn()).toEqual(["save 2"]);
});

test("sends and applies nothing after a failed save", async () => {
  const bench = await new DriverHarness().started();
  expect(await bench.turn(readyWithSave([entry(1)]), readyWithSave([entry(2)]))).toEqual([
    "save 1",
    "save 2",
  ]);
  bench.saves[0]?.end(new Error("EIO"));
  await settle();
  expect(bench.takeEvents()).toEqual(["fatal EIO"]);
  expect(await bench.completeSaves(1)).toEqual([]);
  expect(await bench.turn({ ...emptyReady, committed: [entry(1)] })).toEqual([]);
  bench.receive(append([]));
  await bench.clock.advance(10 * tickMs);
  expect(bench.takeEvents()).toEqual([]);
  expect(bench.driver.running).toBe(false);
  await bench.driver.stop();
});

test("stops when the core throws", async () => {
  const bench = await new DriverHarness().started();
  expect(await bench.turn({ ...emptyReady, committed: [entry(5)] })).toEqual([
    expect.stringMatching(/^fatal .*entries are applied in order/),
  ]);
});

test("applies many entries in slices, with ticks between them", async () => {
  const bench = await new DriverHarness().started();
  const count = 2 * appliesPerTurnMax + 1;
  expect(await bench.turn({ ...emptyReady, committed: entries(1, count) })).toEqual([
    `apply 1-${appliesPerTurnMax}`,
    `applied ${appliesPerTurnMax}`,
  ]);
  await bench.clock.advance(tickMs);
  expect(bench.takeEvents()).toEqual(["tick"]);
  expect(await bench.turn()).toEqual([
    `apply ${appliesPerTurnMax + 1}-${2 * appliesPerTurnMax}`,
    `applied ${2 * appliesPerTurnMax}`,
  ]);
  expect(await bench.turn()).toEqual([`apply ${count}-${count}`, `applied ${count}`]);
  expect(bench.driver.applied).toBe(count);
});

test("slices are bounded by bytes as well, and one large entry is still applied", async () => {
  const bench = await new DriverHarness().started();
  const large = [entry(1, appliesPerTurnBytesMax + 1), entry(2), entry(3)];
  expect(await bench.turn({ ...emptyReady, committed: large })).toEqual(["apply 1-1", "applied 1"]);
  expect(await bench.turn()).toEqual(["apply 2-3", "applied 3"]);
});

test("answers the proposer before it sends the commit index to the peers", async () => {
  const bench = await new DriverHarness().started();
  expect(
    await bench.turn({
      ...emptyReady,
      committed: [entry(1)],
      messages: [{ kind: "heartbeat", from: "a", to: "b", term: 1, commit: 1, readId: null }],
    }),
  ).toEqual(["apply 1-1", "applied 1", "send heartbeat"]);
});

test(`a commit index waits ${commitNoticeMs} ms for an append with entries`, async () => {
  const bench = await new DriverHarness().started();
  const commits = (index: number): Ready => ({
    ...emptyReady,
    committed: [entry(index)],
    messages: [append([], index)],
  });
  expect(await bench.turn(commits(1))).toEqual(["apply 1-1", "applied 1"]);
  // The next append also carries the commit index.
  const list = [entry(2)];
  expect(await bench.turn(readyWithSave(list, { messages: [append(list, 1)] }))).toContain(
    "send append 1 commit 1",
  );
  await bench.clock.advance(commitNoticeMs);
  expect(bench.takeEvents()).toEqual([]);
  await bench.turn(commits(2));
  await bench.clock.advance(commitNoticeMs);
  expect(bench.takeEvents()).toEqual(["send append 0 commit 2"]);
});

test("a commit index that waits for the local disk is also sent with the next entries", async () => {
  const bench = await new DriverHarness().started();
  expect(await bench.turn({ ...emptyReady, messages: [append([], 1)] })).toEqual([]);
  await bench.clock.advance(commitNoticeMs);
  expect(bench.takeEvents()).toEqual(["send append 0 commit 1"]);
});

test("each commit notice has the same delay, and is dropped if an append has carried it", async () => {
  const bench = await new DriverHarness().started();
  const news = (index: number): Ready => ({ ...emptyReady, messages: [append([], index)] });
  await bench.turn(news(1));
  await bench.clock.advance(commitNoticeMs - 1);
  // The first notice was superseded and a new one was queued. The new one must keep waiting past
  // the first one's deadline.
  await bench.turn(readyWithSave([entry(2)], { messages: [append([entry(2)], 1)] }));
  await bench.turn(news(2));
  bench.takeEvents();
  await bench.clock.advance(1);
  expect(bench.takeEvents()).toEqual([]);
  await bench.clock.advance(commitNoticeMs - 1);
  expect(bench.takeEvents()).toEqual(["send append 0 commit 2"]);
});

test(`flushes deferred entries that are committed ${deferAppendsMs} ms later, all together`, async () => {
  const bench = await new DriverHarness().started();
  for (const [index, waitMs] of [
    [1, deferredCommitTimeoutMs],
    [2, deferAppendsMs - deferredCommitTimeoutMs - 1],
  ] as const) {
    bench.deferred = index;
    await bench.turn(
      readyWithSave([entry(index)], { messages: [append([entry(index)], index - 1)] }),
    );
    await bench.turn({ ...emptyReady, committed: [entry(index)] });
    bench.takeEvents();
    await bench.clock.advance(waitMs);
    expect(bench.takeEvents()).toEqual([]);
  }
  bench.readys.push({ ...emptyReady, messages: [append([entry(1), entry(2)], 2)] });
  await bench.clock.advance(deferredCommitTimeoutMs);
  expect(bench.takeEvents()).toEqual(["send deferred"]);
  expect(await bench.turn()).toEqual(["send append 2 commit 2"]);
  await bench.clock.advance(2 * deferAppendsMs);
  expect(bench.takeEvents()).toEqual([]);
  // This repeats when more entries are deferred.
  bench.deferred = 3;
  await bench.turn(emptyReady);
  await bench.clock.advance(deferAppendsMs);
  expect(bench.takeEvents()).toEqual(["send deferred"]);
});

test(`flushes deferred entries that are not committed after ${deferredCommitTimeoutMs} ms`, async () => {
  const bench = await new DriverHarness().started();
  bench.deferred = 1;
  await bench.turn(emptyReady);
  await bench.turn({ ...emptyReady, committed: [entry(1)] });
  await bench.clock.advance(deferredCommitTimeoutMs - 1);
  // The first entry was committed in time, but this one is not. Its timeout starts when it is
  // deferred.
  bench.deferred = 2;
  await bench.turn(emptyReady);
  bench.takeEvents();
  await bench.clock.advance(deferredCommitTimeoutMs - 1);
  expect(bench.takeEvents()).toEqual([]);
  await bench.clock.advance(1);
  expect(bench.takeEvents()).toEqual(["send deferred"]);
});

test("does not flush entries that the core has already sent", async () => {
  const bench = await new DriverHarness().started();
  bench.deferred = 1;
  await bench.turn(emptyReady);
  bench.deferred = null;
  await bench.turn(emptyReady);
  await bench.clock.advance(2 * deferAppendsMs);
  expect(bench.takeEvents()).toEqual([]);
});

test("answers a read when the entries before it are applied", async () => {
  const bench = await new DriverHarness().started();
  expect(await bench.turn({ ...emptyReady, reads: [{ readId: 7, index: 2 }] })).toEqual([]);
  expect(await bench.turn({ ...emptyReady, committed: [entry(1)] })).toEqual([
    "apply 1-1",
    "applied 1",
  ]);
  expect(
    await bench.turn({ ...emptyReady, committed: [entry(2)], reads: [{ readId: 8, index: 1 }] }),
  ).toEqual(["apply 2-2", "applied 2", "reads 7 8"]);
});

test("a snapshot is installed when it is durable, and replaces the unapplied entries", async () => {
  const bench = await new DriverHarness().started();
  const count = appliesPerTurnMax + 1;
  await bench.turn({ ...emptyReady, committed: entries(1, count) });
  const arrived = { ...storageAck(0), snapshotIndex: 5_000 };
  const ready: Ready = {
    ...emptyReady,
    snapshot: snapshotAt(5_000),
    save: arrived,
    mustSync: true,
    messagesAfterAppend: [reply(5_000)],
  };
  bench.readys.push(ready);
  await bench.turn();
  bench.takeEvents();
  expect(await bench.completeSaves(0)).toEqual(["install 5000", "send reply 5000", "saved 5000"]);
  expect(await bench.turn({ ...emptyReady, committed: [entry(5_001)] })).toEqual([
    "apply 5001-5001",
    "applied 5001",
  ]);
});

test("a paused process counts one tick, after reading the messages that arrived during the pause", async () => {
  const bench = await new DriverHarness().started();
  bench.takeEvents();
  // The process is paused for twenty ticks. The timer then fires once, before the sockets are read.
  bench.lateMs = 20 * tickMs;
  await bench.clock.advance(tickMs);
  expect(bench.takeEvents()).toEqual([]);
  bench.receive(append([]));
  expect(bench.takeEvents()).toEqual(["step append"]);
  expect(await bench.turn()).toEqual(["tick"]);
  await bench.clock.advance(tickMs - 1);
  expect(bench.takeEvents()).toEqual([]);
  await bench.clock.advance(1);
  expect(bench.takeEvents()).toEqual(["tick"]);
});

test("keeps its pace when timers fire a little late", async () => {
  const bench = await new DriverHarness().started();
  bench.takeEvents();
  await bench.clock.advance(10 * tickMs);
  expect(bench.takeEvents().filter((what) => what === "tick")).toHaveLength(10);
});

test("forwards transport events to the core", async () => {
  const bench = await new DriverHarness().started();
  bench.closed("b");
  bench.snapshotSent("c", false);
  expect(bench.takeEvents()).toEqual(["unreachable b", "snapshot sent c false"]);
});

test("the only voter campaigns as soon as it has no leader", async () => {
  const bench = new DriverHarness();
  bench.status = {
    ...bench.status,
    role: "follower",
    leader: null,
    membership: { ...membership, voters: ["a"] },
  };
  bench.driver.start();
  expect(bench.takeEvents()).toEqual(["tick", "campaign"]);
});

test("compacts after the snapshot is durable, continues if the disk is full, and stops if the log fails", async () => {
  const bench = await new DriverHarness().started();
  await bench.turn({ ...emptyReady, committed: entries(1, 10) });
  bench.takeEvents();
  expect(await bench.driver.compact(snapshotAt(10), 5)).toBe(true);
  expect(bench.takeEvents()).toEqual(["compact 10", "core compact 10 5"]);
  bench.compactionError = failure("unavailable", "no room");
  expect(await bench.driver.compact(snapshotAt(10), 5)).toBe(false);
  expect(bench.driver.running).toBe(true);
  bench.compactionError = failure("internal", "EIO");
  expect(await bench.driver.compact(snapshotAt(10), 5)).toBe(false);
  expect(bench.takeEvents()).toEqual(["compact 10", "compact 10", "fatal EIO"]);
});

test("stop() waits for the save in flight", async () => {
  const bench = await new DriverHarness().started();
  await bench.turn(readyWithSave([entry(1)]));
  let stopped = false;
  const stopping = bench.driver.stop().then(() => {
    stopped = true;
  });
  await settle();
  expect(stopped).toBe(false);
  expect(await bench.completeSaves(0)).toEqual([]);
  await stopping;
  expect(stopped).toBe(true);
});
