// Runs Raft nodes with their real logs on faulty disks in memory, under a test clock.
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { openRecoveringLogOn } from "../../io/raft-log/raft-log.ts";
import { FaultyLogDisk } from "../../io/testing/faulty-log-disk.ts";
import { present } from "../../lib/assert.ts";
import { sleep } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { createRaft } from "../../raft/core.ts";
import { RAFT_DEFAULTS } from "../../raft/limits.ts";
import { EMPTY_MEMBERSHIP } from "../../raft/membership.ts";
import { seededRandom } from "../../raft/testing/seeded-random.ts";
import type { Message } from "../../raft/types.ts";
import { insertRow, removeRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { decodeMessages, encodeMessages } from "../../wire/raft-frames.ts";
import { electionTicks, heartbeatTicks } from "../limits.ts";
import { createRaftNode } from "../raft-node.ts";
import { createTestClock } from "../testing/clock.ts";
import { testNode } from "../testing/rows.ts";

async function createCluster(size: number, seed = 1) {
  const clock = createTestClock();
  const voters = Array.from({ length: size }, (_, index) => `m${index}`);
  const receivers = new Map<string, (message: Message) => void>();
  const onClosed = new Map<string, (peer: string) => void>();
  const open = async (id: string, index: number) => {
    const disk = new FaultyLogDisk();
    const options = { segmentBytes: 65_536, freeMarginBytes: 1_000 };
    const log = await openRecoveringLogOn(disk, silentLog, clock, options);
    const membership = { ...EMPTY_MEMBERSHIP, voters };
    const snapshot = { index: 1, term: 1, membership, data: new Uint8Array() };
    const saved = { hardState: { term: 1, vote: null, commit: 1 }, snapshot, entries: [] };
    await log.save(saved);
    const random = seededRandom(seed * 10 + index);
    const config = { id, electionTicks, heartbeatTicks, asyncStorageWrites: true, random };
    const store = createStore(controlFeatures);
    // The small segments stand for real ones.
    const reservedBytes = log.reservedBytes.bind(log);
    log.reservedBytes = () => reservedBytes() * 128;
    const raft = createRaftNode({
      core: createRaft({ ...RAFT_DEFAULTS, ...config }, saved),
      snapshot,
      storage: log,
      transport: {
        send(messages) {
          for (const sent of messages) {
            for (const message of decodeMessages(encodeMessages([sent])))
              queueMicrotask(() => receivers.get(message.to)?.(message));
          }
        },
        onMessage(receive) {
          receivers.set(id, receive);
          return () => receivers.delete(id);
        },
        onClosed(receive) {
          onClosed.set(id, receive);
          return () => onClosed.delete(id);
        },
        onSnapshotSent: () => () => {},
        setPeers: () => {},
      },
      store,
      clock,
      random,
      log: silentLog,
      endOfTurn: queueMicrotask,
      snapshotPolicy: () => ({ interval: 10_000, keep: 100 }),
      onFatal: (error) => expect.fail(error.message),
    });
    return { id, disk, raft, store };
  };
  const managers = await Promise.all(voters.map(open));
  for (const { raft } of managers) raft.start();
  type Manager = (typeof managers)[number];
  const wait = async (durationMs: number): Promise<void> => {
    for (let ms = 0; ms < durationMs; ms += 100) {
      await clock.advance(100);
      await setImmediate();
    }
  };
  await wait(4_000);
  let rows = 0;
  const faults = {
    full: ({ disk }: Manager) => Object.assign(disk, { capacityBytes: 0 }),
    "read-only": ({ disk }: Manager) => Object.assign(disk, { fault: () => "EROFS" }),
    slow: ({ disk }: Manager) => Object.assign(disk, { beforeSync: () => sleep(clock, 3_000) }),
    hung: ({ disk }: Manager) => Object.assign(disk, { beforeSync: () => sleep(clock, 40_000) }),
  };
  return {
    managers,
    wait,
    faults,
    heal: ({ disk }: Manager) =>
      Object.assign(disk, { capacityBytes: 2 ** 40, fault: () => null, beforeSync: null }),
    leader: () =>
      present(
        managers.find(({ raft }) => raft.isLeader()),
        "a leader",
      ),
    others: (manager: Manager) => managers.filter((other) => other !== manager),
    /** Resolves to "ok" or to the error's message. */
    insert: ({ raft }: Manager, term?: number) =>
      raft.propose([[insertRow("nodes", testNode(`n${rows++}`))]], term).then(
        () => "ok",
        (error: Error) => error.message,
      ),
    async kill({ id, raft }: Manager) {
      await raft.stop();
      for (const notify of onClosed.values()) notify(id);
    },
  };
}

test.each([
  ["full", 2_500],
  ["read-only", 500],
  ["slow", 3_500],
  ["hung", 3_500],
] as const)(
  "a leader whose disk is %s is replaced within %i ms, and recovers",
  async (fault, ms) => {
    const { managers, wait, faults, heal, leader, others, insert } = await createCluster(3);
    const sick = leader();
    faults[fault](sick);
    const written = insert(present(others(sick)[0], "a follower"));
    await wait(ms);
    const next = leader();
    expect([next === sick, await written]).toEqual([false, "ok"]);
    await wait(10_000);
    const outcomes = Promise.all([insert(next), insert(sick)]);
    await wait(10_000);
    const canWrite = fault === "full" || fault === "slow";
    expect(await outcomes).toEqual([
      "ok",
      canWrite ? "ok" : expect.stringContaining("this manager's Raft log cannot be written"),
    ]);
    expect([...next.raft.diskStatus().peers.keys()]).toEqual([sick.id]);
    const progress = next.raft.status().progress.find(({ id }) => id === sick.id);
    if (!canWrite) expect(progress?.active).toBe(false);
    heal(sick);
    await wait(90_000);
    expect(new Set(managers.map(({ store }) => store.digest())).size).toBe(1);
    expect([leader().id, sick.raft.diskStatus().state]).toEqual([next.id, "ok"]);
  },
);

test("a manager with a full disk wins an election only if no healthy one can", async () => {
  for (let seed = 1; seed <= 10; seed += 1) {
    const { wait, faults, leader, others, kill } = await createCluster(3, seed);
    const first = leader();
    const [sick, healthy] = seed % 2 === 0 ? others(first) : others(first).reverse();
    faults.full(present(sick, "a follower"));
    await wait(2_000);
    const { term } = first.raft.status();
    await kill(first);
    await wait(6_000);
    expect([leader().id, leader().raft.status().term]).toEqual([healthy?.id, term + 1]);
  }
});

test.each(["full", "slow", "read-only", "hung"] as const)(
  "leadership does not move if all disks are %s",
  async (fault) => {
    const { managers, wait, faults, leader, insert } = await createCluster(3);
    const first = leader();
    const { term } = first.raft.status();
    for (const manager of managers) faults[fault](manager);
    for (let round = 0; round < 20; round += 1) {
      void insert(first, term);
      await wait(5_000);
    }
    expect(managers.map(({ raft }) => raft.status().term)).toEqual([term, term, term]);
  },
);

test("the state is restricted on every manager if only full disks can complete the quorum", async () => {
  const { managers, wait, faults, leader, others, insert } = await createCluster(3);
  for (const follower of others(leader())) faults.full(follower);
  await wait(2_000);
  for (const manager of managers) expect(await insert(manager)).toContain("state is restricted");
});

test("the only manager spends its reserve on upkeep, keeps the rest for removals, and reopens", async () => {
  const { wait, faults, heal, leader, insert } = await createCluster(1);
  const manager = leader();
  const { raft, store } = manager;
  faults.full(manager);
  await wait(1_200);
  expect(await insert(manager)).toContain("removals and scale-downs work, and failed tasks are");
  while (raft.diskStatus().mode === "restricted") {
    expect(await insert(manager, raft.status().term)).toBe("ok");
    await wait(100);
  }
  expect(await insert(manager)).toContain("failed tasks are no longer replaced");
  const [row] = store.view().table("nodes").all();
  const { results } = await raft.propose([[removeRow("nodes", present(row, "a row"))]]);
  expect(results).toEqual([{ ok: true }]);
  heal(manager);
  await wait(1_200);
  expect(await insert(manager)).toBe("ok");
});

test("the only manager on a read-only disk serves reads, and says that the state is frozen", async () => {
  const { wait, faults, heal, leader, insert } = await createCluster(1);
  const manager = leader();
  faults["read-only"](manager);
  const interrupted = insert(manager);
  await wait(200);
  expect(await interrupted).toMatch(/whether it was written is unknown, .*EROFS/);
  await manager.raft.linearize();
  expect(manager.raft.diskStatus().mode).toBe("frozen");
  heal(manager);
  await wait(5_000);
  expect(await insert(manager)).toBe("ok");
});
