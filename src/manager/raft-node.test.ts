// Checks that a snapshot from the leader can arrive while entries are being applied. The tests use
// a scripted core.
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { silentLog } from "../lib/log.ts";
import type { RaftCore, RaftStatus, Ready, Snapshot, Storage, Transport } from "../raft/types.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { decodeStore, encodeStore } from "../wire/codec.ts";
import { createRaftNode } from "./raft-node.ts";
import { createTestClock, settle } from "./testing/clock.ts";
import { createTestRandom } from "./testing/random.ts";
import { testNode } from "./testing/rows.ts";

/** Creates a follower with `rows` rows that applies entry 2, at which point a snapshot is due. */
function follower(rows: number) {
  const membership = {
    voters: ["a", "b"],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  const status: RaftStatus = {
    id: "a",
    role: "follower",
    term: 1,
    leader: "b",
    commit: 9,
    applied: 1,
    lastIndex: 9,
    firstIndex: 1,
    membership,
    transferee: null,
    progress: [],
  };
  const ready: Ready = {
    leader: "b",
    role: "follower",
    hardState: null,
    entries: [],
    snapshot: null,
    messages: [],
    messagesAfterAppend: [],
    toSelf: [],
    save: null,
    mustSync: false,
    committed: [{ index: 2, term: 1, kind: "empty", data: new Uint8Array() }],
    reads: [],
  };
  let waiting = true;
  const core: RaftCore = {
    tickHeartbeat: () => {},
    tick: () => {},
    step: () => {},
    campaign: () => {},
    propose: () => ({ ok: false, reason: "no-leader", leader: null }),
    proposeMembership: () => ({ ok: false, reason: "no-leader", leader: null }),
    readIndex: () => {},
    transferLeadership: () => {},
    peerUnreachable: () => {},
    snapshotSent: () => {},
    compact: () => {},
    hasReady: () => waiting,
    ready: () => {
      waiting = false;
      return ready;
    },
    advance: () => {},
    storageAcked: () => {},
    applied: () => {},
    forgetLeader: () => {},
    setCampaignPolicy: () => {},
    deferredThrough: () => null,
    sendDeferred: () => {},
    status: () => status,
  };
  const compacted: Snapshot[] = [];
  const storage: Storage = {
    load: async () => ({
      hardState: { term: 1, vote: null, commit: 0 },
      snapshot: null,
      entries: [],
    }),
    save: async () => {},
    compact: async (snapshot) => {
      compacted.push(snapshot);
    },
    close: async () => {},
  };
  const transport: Transport = {
    send: () => {},
    onMessage: () => () => {},
    onClosed: () => () => {},
    onSnapshotSent: () => () => {},
    setPeers: () => {},
  };
  const fatal: string[] = [];
  const store = createStore(controlFeatures);
  const clock = createTestClock();
  const groups = Array.from({ length: rows }, (_, at) => [insertRow("nodes", testNode(`n${at}`))]);
  store.apply(1, { proposalId: "p", at: clock.now(), groups });
  const node = createRaftNode({
    core,
    snapshot: null,
    storage,
    transport,
    store,
    clock,
    random: createTestRandom(),
    log: silentLog,
    endOfTurn: queueMicrotask,
    snapshotPolicy: () => ({ interval: 1, keep: 0 }),
    onFatal: (error) => fatal.push(error.message),
  });
  const start = (): void => {
    node.start();
    Object.assign(status, { applied: 2 });
  };
  return { node, start, store, clock, status, ready, compacted, fatal };
}

test("encodes a large snapshot over several turns, with the rows as of the first turn", async () => {
  const { node, start, store, clock, compacted } = follower(1_100);
  start();
  await settle();
  expect(compacted.length).toBe(0);
  const saved = store.save();
  store.apply(3, {
    proposalId: "q",
    at: clock.now(),
    groups: [[insertRow("nodes", testNode("z"))]],
  });
  await clock.advance(10);
  const restored = createStore(controlFeatures);
  for (const { data } of compacted) restored.load(decodeStore(data));
  expect([compacted.length, restored.save()]).toEqual([1, saved]);
  await node.stop();
});

test.each(["a newer one comes", "it stops"])(
  "discards a partly encoded snapshot when %s",
  async (what) => {
    const { node, start, clock, status, compacted, fatal } = follower(1_100);
    start();
    await settle();
    if (what === "it stops") await node.stop();
    else Object.assign(status, { firstIndex: 10 });
    await clock.advance(10);
    expect([compacted.length, fatal]).toEqual([0, []]);
  },
);

test("takes no snapshot of its own while a newer one waits to be installed", async () => {
  const { node, start, store, status, compacted, fatal } = follower(0);
  // The core replaced its log with a snapshot up to index 9, which covers the entry that it
  // returned earlier.
  start();
  Object.assign(status, { applied: 0, firstIndex: 10 });
  await settle();
  expect(store.view().index).toBe(2);
  expect(fatal).toEqual([]);
  expect(compacted).toEqual([]);
  await node.stop();
});

test("decodes a large snapshot from the leader over several turns, and installs it atomically", async () => {
  const { node, start, store, clock, status, ready, fatal } = follower(0);
  const source = createStore(controlFeatures);
  const groups = Array.from({ length: 4_000 }, (_, at) => [insertRow("nodes", testNode(`n${at}`))]);
  source.apply(9, { proposalId: "q", at: clock.now(), groups });
  const data = encodeStore(source.save());
  const snapshot = { index: 9, term: 1, membership: status.membership, data };
  Object.assign(ready, { snapshot, committed: [], save: 1, mustSync: true });
  start();
  Object.assign(status, { applied: 0, firstIndex: 10 });
  await settle();
  expect(store.view().table("nodes").size).toBe(0);
  await clock.advance(10);
  expect([store.view().index, store.digest(), fatal]).toEqual([9, source.digest(), []]);
  await node.stop();
});
