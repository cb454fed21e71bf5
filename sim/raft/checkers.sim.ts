// Verifies that the Raft simulator's checkers detect violations, by feeding one invalid event at a
// time to a checker in a valid state.
import { expect, test } from "vitest";
import type { Entry, Message, Ready } from "../../src/raft/types.ts";
import { createCounts } from "./counts.ts";
import { DurabilityModel } from "./durability-model.ts";
import { PeerObserver, SafetyChecker } from "./safety-checker.ts";

const membership = {
  voters: ["a", "b", "c"],
  outgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};
const nothing = new Uint8Array(0);
const entry = (index: number, term: number): Entry => ({
  index,
  term,
  kind: "empty",
  data: nothing,
});

function setUp() {
  const durability = new Map(membership.voters.map((id) => [id, new DurabilityModel()]));
  const checker = new SafetyChecker(
    membership,
    createCounts(),
    (id) => durability.get(id) ?? null,
    () => {},
  );
  const watch = (id: string, incarnation = 1): PeerObserver =>
    new PeerObserver(id, incarnation, durability.get(id) as DurabilityModel, {
      hardState: { term: 0, commit: 0 },
      snapshot: null,
      entries: [],
    });
  const ready = (of: PeerObserver, part: Partial<Ready>): void =>
    checker.onReady(of, { ...empty, ...part }, () => membership);
  const save = (id: string, change: Partial<Pick<Ready, "hardState" | "entries">>): void => {
    const fullChange = { hardState: null, entries: [], snapshot: null, ...change };
    durability.get(id)?.saveStarted(fullChange);
    durability.get(id)?.saveCompleted(fullChange);
  };
  return { checker, watch, ready, save };
}
const empty: Ready = {
  leader: null,
  role: "follower",
  hardState: null,
  entries: [],
  snapshot: null,
  messages: [],
  messagesAfterAppend: [],
  toSelf: [],
  save: null,
  mustSync: false,
  committed: [],
  reads: [],
};
const hard = (term: number, vote: string | null, commit: number) => ({ term, vote, commit });
/** Creates a checker in which `a` is the leader of term 1 and has one entry from that term. */
function setUpLeader() {
  const it = setUp();
  const a = it.watch("a");
  it.ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  return { ...it, a };
}

test("accepts a valid commit", () => {
  const { checker, ready, save, a } = setUpLeader();
  save("a", { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  save("b", { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 1), committed: [entry(1, 1)] });
  checker.onApply(a, entry(1, 1), 7);
  expect(checker.violation).toBeNull();
});

test("detects two leaders in one term, even across a restart", () => {
  for (const [id, incarnation] of [
    ["b", 1],
    ["a", 2],
  ] as const) {
    const { checker, watch, ready } = setUpLeader();
    ready(watch(id, incarnation), { role: "leader", leader: id, hardState: hard(1, id, 0) });
    expect(checker.violation).toMatch(/term 1 has two leaders/);
  }
});

test("counts a leadership that ends before its first Ready as the only one of its term", () => {
  const heartbeat: Message = {
    kind: "heartbeat",
    from: "b",
    to: "c",
    term: 2,
    commit: 0,
    readId: null,
  };
  const over = { hardState: hard(2, "b", 0), entries: [entry(2, 2)], messages: [heartbeat] };
  const { checker, watch, ready } = setUpLeader();
  const b = watch("b");
  ready(b, { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  ready(b, over);
  checker.onSend(b, heartbeat);
  expect(checker.violation).toBeNull();
  ready(watch("c"), { role: "leader", leader: "c", hardState: hard(2, "c", 0) });
  expect(checker.violation).toMatch(/term 2 has two leaders/);
});

test("detects heartbeats from a peer that was never the leader", () => {
  const { checker, watch, ready } = setUpLeader();
  const b = watch("b");
  const beat: Message = { kind: "heartbeat", from: "b", to: "c", term: 1, commit: 0, readId: null };
  ready(b, { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  checker.onSend(b, beat);
  expect(checker.violation).toMatch(/b sends heartbeat as leader of term 1/);
});

test("detects a commit that only a minority has on disk", () => {
  const { checker, ready, save, a } = setUpLeader();
  save("a", { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 1) });
  expect(checker.violation).toMatch(/1 of 3 voters have on disk/);
});

test("only an earlier version may commit using the membership that its last Ready replaced", () => {
  for (const early of [true, false]) {
    const { checker, ready, save, a } = setUpLeader();
    for (const id of ["a", "b"]) {
      save(id, { hardState: hard(1, "a", 0), entries: [entry(1, 1), entry(2, 1)] });
    }
    a.mayUsePreviousMembership = early;
    checker.onMembership(a, { ...membership, voters: ["a", "b"] });
    ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 0), entries: [entry(2, 1)] });
    const now = { ...membership, voters: ["b", "c"] };
    a.membershipIndex = 1;
    checker.onMembership(a, now);
    const commit = { ...empty, role: "leader", leader: "a", hardState: hard(1, "a", 2) } as const;
    checker.onReady(a, commit, () => now);
    if (early) expect(checker.violation).toBeNull();
    else expect(checker.violation).toMatch(/entry 2, which 1 of 2 voters have on disk/);
  }
});

test("detects a leader that commits an entry from an earlier term by counting replicas", () => {
  const { checker, ready, save, a } = setUpLeader();
  for (const id of ["a", "b"]) save(id, { hardState: hard(2, "a", 0), entries: [entry(1, 1)] });
  ready(a, { role: "leader", leader: "a", hardState: hard(2, "a", 1) });
  expect(checker.violation).toMatch(/first to commit entry 1 of term 1/);
});

test("detects a leader that lacks a committed entry", () => {
  const { checker, watch, ready, save, a } = setUpLeader();
  for (const id of ["a", "b"]) save(id, { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 1) });
  ready(watch("c"), { role: "leader", leader: "c", hardState: hard(2, "c", 0) });
  expect(checker.violation).toMatch(/leads term 2 without committed entry 1/);
});

test("detects different entries with the same index and term, and a decreasing term", () => {
  const other = setUpLeader();
  const twin: Entry = { ...entry(1, 1), data: new Uint8Array([1]) };
  other.ready(other.watch("b"), { hardState: hard(1, null, 0), entries: [twin] });
  expect(other.checker.violation).toMatch(/two entries 1 of term 1/);
  const { checker, ready, a } = setUpLeader();
  ready(a, { hardState: hard(0, null, 0) });
  expect(checker.violation).toMatch(/term decreased/);
});

test("detects votes that are sent before they are durable, and double votes", () => {
  const vote = (to: string): Message => ({
    kind: "vote-reply",
    from: "b",
    to,
    term: 2,
    granted: true,
  });
  const early = setUp();
  early.checker.onSend(early.watch("b"), vote("a"));
  expect(early.checker.violation).toMatch(/before it is durable/);
  const { checker, watch, save } = setUp();
  save("b", { hardState: hard(2, "a", 0) });
  checker.onSend(watch("b"), vote("a"));
  expect(checker.violation).toBeNull();
  checker.onSend(watch("b", 2), vote("c"));
  expect(checker.violation).toMatch(/votes for a and c in term 2/);
});

test("detects an acknowledgment of an entry that is not on disk", () => {
  const { checker, watch, save } = setUp();
  save("b", { hardState: hard(1, null, 0) });
  checker.onSend(watch("b"), {
    kind: "append-reply",
    from: "b",
    to: "a",
    term: 1,
    index: 1,
    rejected: false,
    hintIndex: 0,
    hintTerm: 0,
  });
  expect(checker.violation).toMatch(/acknowledges entry 1/);
});

test("detects different states after the same entry, and a command that is applied twice", () => {
  const { checker, ready, save, watch, a } = setUpLeader();
  for (const id of ["a", "b"]) save(id, { hardState: hard(1, "a", 0), entries: [entry(1, 1)] });
  ready(a, { role: "leader", leader: "a", hardState: hard(1, "a", 1) });
  checker.onApply(a, entry(1, 1), 7);
  checker.onApply(watch("b"), entry(1, 1), 8);
  expect(checker.violation).toMatch(/different state/);
  const twice = setUp().checker;
  twice.onEffect(1, 5, 1, 1);
  twice.onEffect(2, 5, 1, 1);
  expect(twice.violation).toMatch(/took effect twice/);
  const ackChecker = setUp().checker;
  ackChecker.onAcknowledged(5, 1, 1);
  expect(ackChecker.violation).toMatch(/but the actual result was nothing/);
});

test("detects the loss of a completed save, but accepts any prefix of the pending saves", () => {
  const saved = (last: number) => ({
    hardState: hard(1, null, 0),
    snapshot: null,
    entries: Array.from({ length: last }, (_, at) => entry(at + 1, 1)),
  });
  const change = (index: number) => ({
    hardState: index === 1 ? hard(1, null, 0) : null,
    entries: [entry(index, 1)],
    snapshot: null,
  });
  for (const [loaded, isViolation] of [
    [1, true],
    [2, false],
    [3, false],
    [4, true],
  ] as const) {
    const durability = new DurabilityModel();
    const changes = [1, 2, 3].map(change);
    for (const each of changes) durability.saveStarted(each);
    for (const each of changes.slice(0, 2)) expect(durability.saveCompleted(each)).toBe(true);
    expect(durability.checkLoaded(saved(loaded)) !== null).toBe(isViolation);
  }
});
