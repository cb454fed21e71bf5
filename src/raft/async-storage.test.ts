/**
 * Checks that Raft's guarantees hold while several storage writes and applies are in flight. The
 * tests drive one core manually.
 */
import { expect, test } from "vitest";
import { present } from "../lib/assert.ts";
import type { RaftConfig } from "./config.ts";
import { createRaft } from "./core.ts";
import { RAFT_DEFAULTS, SAVES_IN_FLIGHT_MAX } from "./limits.ts";
import { ABC } from "./testing/by-hand.ts";
import { initialSavedState } from "./testing/cluster.ts";
import { seededRandom } from "./testing/seeded-random.ts";
import type { Message, PeerId, RaftCore, Ready } from "./types.ts";

function asyncCore(id: PeerId, options: Partial<RaftConfig> = {}): RaftCore {
  const config = { ...RAFT_DEFAULTS, asyncStorageWrites: true, id, random: seededRandom(3) };
  return createRaft({ ...config, ...options }, initialSavedState(ABC));
}

function finish(core: RaftCore, ready: Ready): void {
  core.storageAcked(present(ready.save, "the save of this Ready"));
}

/**
 * Builds an append with entries of `entryTerm` after (prevIndex, prevTerm), sent by `from` as the
 * leader of `term`.
 */
function append(
  [from, term]: readonly [PeerId, number],
  [prevIndex, prevTerm]: readonly [number, number],
  [entryTerm, count]: readonly [number, number],
): Message {
  const entries = Array.from({ length: count }, (_, at) => ({
    index: prevIndex + 1 + at,
    term: entryTerm,
    kind: "normal" as const,
    data: new Uint8Array(1),
  }));
  return { kind: "append", from, to: "a", term, prevIndex, prevTerm, entries, commit: 1 };
}

function lead(core: RaftCore): number {
  core.campaign();
  finish(core, core.ready());
  core.step({ kind: "prevote-reply", from: "b", to: "a", term: 2, granted: true });
  finish(core, core.ready());
  core.step({ kind: "vote-reply", from: "b", to: "a", term: 2, granted: true });
  expect(core.status()).toMatchObject({ role: "leader", term: 2 });
  return 2;
}

test("each entry is returned for saving once, and several saves can be in flight", () => {
  const core = asyncCore("a");
  core.step(append(["b", 1], [1, 1], [1, 2]));
  const first = core.ready();
  core.step(append(["b", 1], [3, 1], [1, 1]));
  const second = core.ready();
  expect(first.entries.map((entry) => entry.index)).toEqual([2, 3]);
  expect(second.entries.map((entry) => entry.index)).toEqual([4]);
  expect(core.hasReady()).toBe(false);
  expect(() => finish(core, second)).toThrow("in order");
});

test("an acknowledgement waits for the save, but a leader's append does not", () => {
  const core = asyncCore("a");
  core.step(append(["b", 1], [1, 1], [1, 1]));
  const ready = core.ready();
  expect(ready.messages).toEqual([]);
  expect(ready.messagesAfterAppend).toMatchObject([{ kind: "append-reply", index: 2 }]);
  const leader = asyncCore("a");
  lead(leader);
  const first = leader.ready();
  expect(first.messages.map((message) => message.kind)).toEqual(["append", "append"]);
  expect(first.toSelf).toMatchObject([{ kind: "append-reply", to: "a", index: 2 }]);
  expect(leader.status().commit).toBe(1);
});

test("the leader's own disk counts only when the save is done, and nothing is applied before that", () => {
  const core = asyncCore("a");
  const term = lead(core);
  const ready = core.ready();
  const ack = { index: 2, rejected: false, hintIndex: 0, hintTerm: 0 };
  core.step({ kind: "append-reply", from: "b", to: "a", term, ...ack });
  expect(core.status().commit, "one of three").toBe(1);
  core.step({ kind: "append-reply", from: "c", to: "a", term, ...ack });
  expect(core.status().commit, "a quorum without this disk").toBe(2);
  const next = core.ready();
  expect(next.committed, "not yet on this disk").toEqual([]);
  finish(core, ready);
  if (next.save !== null) core.storageAcked(next.save);
  expect(core.ready().committed.map((entry) => entry.index)).toEqual([2]);
});

test("append ABA: a late acknowledgement does not mark an entry durable that was replaced and restored", () => {
  const core = asyncCore("a");
  core.step(append(["b", 1], [1, 1], [1, 1]));
  const first = core.ready();
  // The leader of term 2 replaces entry 2, and the leader of term 3 restores the entry from term 1.
  core.step(append(["c", 2], [1, 1], [2, 1]));
  const second = core.ready();
  core.step(append(["b", 3], [1, 1], [1, 1]));
  core.step({ kind: "heartbeat", from: "b", to: "a", term: 3, commit: 2, readId: null });
  finish(core, first);
  finish(core, second);
  const third = core.ready();
  expect(third.entries.map((entry) => [entry.index, entry.term])).toEqual([[2, 1]]);
  expect(third.committed, "entry 2 is committed, but not on this disk").toEqual([]);
  finish(core, third);
  expect(core.ready().committed.map((entry) => entry.index)).toEqual([2]);
});

test("saving only a commit index needs no sync and blocks nothing", () => {
  const core = asyncCore("a");
  core.step(append(["b", 1], [1, 1], [1, 1]));
  finish(core, core.ready());
  core.step({ kind: "heartbeat", from: "b", to: "a", term: 1, commit: 2, readId: null });
  const ready = core.ready();
  expect(ready).toMatchObject({ mustSync: false, save: null, hardState: { commit: 2 } });
  expect(ready.messages).toMatchObject([{ kind: "heartbeat-reply" }]);
  expect(ready.committed).toHaveLength(1);
});

test("the size of committed batches is limited by the entries that are not applied yet", () => {
  const core = asyncCore("a", { committedBytesPerReadyMax: 70 });
  core.step(append(["b", 1], [1, 1], [1, 5]));
  finish(core, core.ready());
  core.step({ kind: "heartbeat", from: "b", to: "a", term: 1, commit: 6, readId: null });
  const page = (): number[] => core.ready().committed.map((entry) => entry.index);
  expect(page()).toEqual([2, 3]);
  expect(core.hasReady()).toBe(false);
  core.applied(3);
  expect(core.status().applied).toBe(3);
  expect(page()).toEqual([4, 5]);
  core.applied(4);
  core.applied(5);
  expect(page()).toEqual([6]);
});

test("a snapshot is returned once, blocks applying, and takes effect when it is saved", () => {
  const core = asyncCore("a");
  const snapshot = { ...present(initialSavedState(ABC).snapshot, "a snapshot"), index: 9, term: 2 };
  core.step({ kind: "snapshot", from: "b", to: "a", term: 2, snapshot });
  const ready = core.ready();
  expect(ready.snapshot).toEqual(snapshot);
  core.step(append(["b", 2], [9, 2], [2, 1]));
  core.step({ kind: "heartbeat", from: "b", to: "a", term: 2, commit: 10, readId: null });
  const next = core.ready();
  expect(next).toMatchObject({ snapshot: null, committed: [] });
  finish(core, ready);
  expect(core.status().applied).toBe(9);
  finish(core, next);
  expect(core.ready().committed.map((entry) => entry.index)).toEqual([10]);
});

test("vote requests wait for the local save, because a granted vote can outlive a crash that loses log entries", () => {
  for (const requestVotesBeforeSave of [false, true]) {
    const core = asyncCore("a", { requestVotesBeforeSave });
    core.campaign();
    finish(core, core.ready());
    core.step({ kind: "prevote-reply", from: "b", to: "a", term: 2, granted: true });
    const ready = core.ready();
    const asked = requestVotesBeforeSave ? ready.messages : ready.messagesAfterAppend;
    expect(asked.map((message) => message.kind)).toEqual(["vote", "vote"]);
    expect(ready.toSelf.map((message) => message.kind)).toEqual(["vote-reply"]);
  }
});

test("the number of saves in flight is limited while the disk hangs", () => {
  const core = asyncCore("a");
  let drawn = 0;
  for (let i = 0; i < 2 * SAVES_IN_FLIGHT_MAX; i += 1) {
    core.step(append(["b", 1], [1 + i, 1], [1, 1]));
    if (!core.hasReady()) continue;
    core.ready();
    drawn += 1;
  }
  expect(drawn).toBe(SAVES_IN_FLIGHT_MAX);
});

test("a leader sends itself one acknowledgement for a batch of proposals", () => {
  const core = asyncCore("a");
  lead(core);
  finish(core, core.ready());
  for (let i = 0; i < 50; i += 1) core.propose(new Uint8Array(1));
  const { toSelf, entries } = core.ready();
  expect(entries).toHaveLength(50);
  expect(toSelf).toMatchObject([{ kind: "append-reply", index: 52 }]);
});

test("forgetLeader() lets a follower grant a vote immediately", () => {
  const core = asyncCore("a");
  core.step(append(["b", 1], [1, 1], [1, 1]));
  const ask = { from: "c", to: "a", term: 2, lastIndex: 9, lastTerm: 1, transfer: false } as const;
  core.step({ kind: "vote", ...ask });
  expect(core.status()).toMatchObject({ term: 1, leader: "b" });
  core.forgetLeader();
  core.step({ kind: "vote", ...ask });
  expect(core.status()).toMatchObject({ term: 2, leader: null });
  expect(core.ready().messagesAfterAppend.at(-1)).toMatchObject({
    kind: "vote-reply",
    granted: true,
  });
});
