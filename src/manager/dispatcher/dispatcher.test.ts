import { describe, expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import type { TaskStatus } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { createTestChannel } from "../testing/channel.ts";
import { settle } from "../testing/clock.ts";
import { type Pair, sendHeartbeats, setUp, status } from "../testing/dispatcher-fixture.ts";
import { createTestRandom } from "../testing/random.ts";
import { testDescription } from "../testing/rows.ts";
import { createDispatcher } from "./dispatcher.ts";
import { helloTimeoutMs, leaderGraceMs, reconnectGraceMs } from "./limits.ts";

const kinds = (pair: Pair): string[] => pair.sent.map(({ kind }) => kind);
const goodbyes = (pair: Pair) => pair.sent.filter((message) => message.kind === "goodbye");
describe("a session", () => {
  test("begins with welcome, membership and all assignments, and makes the node ready", async () => {
    const t = setUp();
    t.proposer.commit([updateRow("nodes", t.node("n1"), { state: "down", stateMessage: "x" })]);
    t.addTask("a", "n1");
    const pair = t.connect("n1");
    expect(kinds(pair)).toEqual(["welcome", "membership", "assign-all"]);
    const [welcome, membership, all] = pair.sent;
    if (
      welcome?.kind !== "welcome" ||
      membership?.kind !== "membership" ||
      all?.kind !== "assign-all"
    ) {
      throw new Error("other messages");
    }
    expect(welcome.heartbeatMs).toBeGreaterThanOrEqual(900);
    expect(welcome.heartbeatMs).toBeLessThanOrEqual(1_100);
    expect(membership.managers).toEqual(["192.0.2.2:2377"]);
    expect(all.set.tasks.map(({ id }) => id)).toEqual(["a"]);
    await t.clock.advance(10);
    expect(kinds(pair).slice(3)).toEqual(["registered"]);
    const { state, stateMessage, address, clusterAddress } = t.node("n1");
    expect([state, stateMessage, address, clusterAddress]).toEqual([
      "ready",
      "",
      "192.0.2.7",
      "192.0.2.7:2377",
    ]);
  });

  test("receives `registered` exactly once, after the node's state is stored", async () => {
    const t = setUp();
    t.proposer.commit([updateRow("nodes", t.node("n1"), { state: "unknown" })]);
    t.proposer.unavailable = true;
    const pair = t.connect("n1");
    await sendHeartbeats(t, [pair], 1_000);
    expect([kinds(pair).includes("registered"), t.node("n1").state]).toEqual([false, "unknown"]);
    t.proposer.unavailable = false;
    await sendHeartbeats(t, [pair], 1_000);
    expect(t.node("n1").state).toBe("ready");
    pair.deliver({ kind: "describe", description: testDescription({ hostname: "another" }) });
    await sendHeartbeats(t, [pair], 1_000);
    expect(t.node("n1").description?.hostname).toBe("another");
    expect(kinds(pair).filter((kind) => kind === "registered")).toHaveLength(1);
  });

  test("reverts the down state that an earlier leader wrote for the node", async () => {
    const t = setUp();
    const pair = t.connect("n1");
    await t.clock.advance(10);
    t.proposer.commit([
      updateRow("nodes", t.node("n1"), { state: "down", stateMessage: "silent" }),
    ]);
    await sendHeartbeats(t, [pair], 500);
    expect(t.node("n1")).toMatchObject({ state: "ready", stateMessage: "" });
  });

  test("of an unchanged node writes nothing", async () => {
    const t = setUp();
    t.connect("n1", { clusterAddress: "192.0.2.1:2377" });
    const entries = t.proposer.entries.length;
    await t.clock.advance(10);
    expect(t.proposer.entries.length).toBe(entries);
  });

  test.each<[string, string, Partial<Extract<ToManager, { kind: "hello" }>>, string]>([
    ["another version", "n1", { version: 99 }, "version"],
    ["a node nobody knows", "n9", {}, "unknown-node"],
    ["another node's name", "n1", { nodeId: "n2" }, "unknown-node"],
  ])("rejects %s", (_what, nodeId, hello, reason) => {
    const t = setUp();
    const pair = t.connect(nodeId, hello);
    expect(goodbyes(pair)).toEqual([{ kind: "goodbye", reason, leader: null }]);
    expect(pair.closed()).toBe(reason);
    expect(t.dispatcher.sessions()).toEqual([]);
  });

  test("notifies a node that is removed before or during the session", () => {
    const t = setUp();
    const pair = t.connect("n1");
    const [cluster] = t.store.view().table("clusters").all();
    if (cluster === undefined) throw new Error("no cluster");
    const removal = {
      table: "nodes",
      kind: "remove",
      id: "n1",
      expect: t.node("n1").meta.version,
    } as const;
    t.proposer.commit([removal, updateRow("clusters", cluster, { removedNodes: ["n1"] })]);
    expect(goodbyes(pair)[0]?.reason).toBe("removed");
    expect(goodbyes(t.connect("n1"))[0]?.reason).toBe("removed");
  });

  test("replaces an older session", async () => {
    const t = setUp();
    const first = t.connect("n1");
    const second = t.connect("n1");
    expect(goodbyes(first)[0]?.reason).toBe("superseded");
    await sendHeartbeats(t, [second], 6_000);
    expect(t.node("n1").state).toBe("ready");
  });

  test("of a cloned host is rejected while the original is sending messages", async () => {
    const t = setUp();
    const original = t.connect("n1", { instance: "a" });
    const copy = t.connect("n1", { instance: "b" });
    await sendHeartbeats(t, [original], 2_000);
    expect(goodbyes(copy)[0]?.reason).toBe("duplicate");
    expect(original.closed()).toBeNull();
  });

  test("of a restarted daemon replaces a silent session", async () => {
    const t = setUp();
    const killed = t.connect("n1", { instance: "a" });
    const next = t.connect("n1", { instance: "b" });
    await sendHeartbeats(t, [], 2_000);
    expect(goodbyes(killed)[0]?.reason).toBe("superseded");
    expect(kinds(next)).toContain("welcome");
  });

  test.each<[string, unknown]>([
    ["nothing", null],
    ["a word", "hello"],
    ["a hello without address", { clusterAddress: 7 }],
    ["a hello without description", { description: {} }],
    ["a heartbeat first", { kind: "heartbeat", sequence: 1 }],
  ])("that begins with %s is closed, and nothing else happens", async (_what, said) => {
    const t = setUp();
    const before = t.store.digest();
    const pair = createTestChannel<ToAgent, ToManager>();
    t.dispatcher.accept(pair.channel, { nodeId: "n1", role: "worker", address: "" });
    const hello = {
      kind: "hello",
      version: 1,
      nodeId: "n1",
      description: testDescription(),
      clusterAddress: "0.0.0.0:2377",
      statuses: [],
    };
    const message = typeof said === "object" && said !== null ? { ...hello, ...said } : said;
    pair.deliver(message as ToManager);
    await t.clock.advance(100);
    expect(pair.closed()).not.toBeNull();
    expect(t.store.digest()).toBe(before);
    expect(t.dispatcher.sessions()).toEqual([]);
  });

  test("that never sends a hello is closed", async () => {
    const t = setUp();
    const pair = createTestChannel<ToAgent, ToManager>();
    t.dispatcher.accept(pair.channel, { nodeId: "n1", role: "worker", address: "" });
    await t.clock.advance(helloTimeoutMs);
    expect(pair.closed()).toMatch(/no hello/);
  });

  test("ends with the new leader's address when leadership is lost", () => {
    const t = setUp();
    const pair = t.connect("n1");
    t.dispatcher.stop("192.0.2.2:2377");
    const goodbye = { kind: "goodbye", reason: "not-leader", leader: "192.0.2.2:2377" };
    expect(goodbyes(pair)).toEqual([goodbye]);
    expect(goodbyes(t.connect("n2"))).toEqual([goodbye]);
    expect(t.clock.pending).toBe(0);
  });
});

describe("liveness", () => {
  test("a node is down after three missed heartbeats, but not while it sends them", async () => {
    const t = setUp();
    const silent = t.connect("n1");
    const beating = t.connect("n2");
    await sendHeartbeats(t, [beating], 2_500);
    expect(t.node("n1").state).toBe("ready");
    await sendHeartbeats(t, [beating], 1_000);
    expect(t.node("n1").state).toBe("down");
    expect(t.node("n1").stateMessage).toBe('heartbeat failure for node in "ready" state');
    expect(silent.closed()).toBe("heartbeats missed");
    expect(t.node("n2").state).toBe("ready");
    t.connect("n1");
    await t.clock.advance(10);
    expect(t.node("n1").state).toBe("ready");
  });

  test.each([
    ["silent for three periods of 30 s", 30, false],
    ["without session for as long", 30, true],
    ["silent for three periods of docker's default, which somebody set,", 5, false],
    ["without session for as long", 5, true],
  ])(
    "with a longer heartbeat period, a node is down when it is %s, even if the period was set later",
    async (_name, seconds, hangsUp) => {
      const t = setUp();
      const pair = t.connect("n1");
      const other = t.connect("n2");
      const [cluster] = t.store.view().table("clusters").all();
      if (cluster === undefined) throw new Error("no cluster");
      const period = { heartbeatPeriodNs: seconds * 1e9, heartbeatIsSet: true };
      const spec = { ...cluster.spec, ...period };
      t.proposer.commit([updateRow("clusters", cluster, { spec })]);
      if (hangsUp) pair.hangUp();
      await sendHeartbeats(t, [other], 3_000 * seconds - 1_000);
      expect(t.node("n1").state).toBe("ready");
      await sendHeartbeats(t, [other], 2_000);
      expect(t.node("n1").state).toBe("down");
    },
  );

  test("a node whose session closed is down unless it reconnects soon", async () => {
    const t = setUp();
    const other = t.connect("n2");
    t.connect("n1").hangUp();
    await sendHeartbeats(t, [other], reconnectGraceMs - 500);
    expect(t.node("n1").state).toBe("ready");
    await sendHeartbeats(t, [other], 1_000);
    expect(t.node("n1").state).toBe("down");
  });

  test("a daemon that restarts in time is never down", async () => {
    const t = setUp();
    t.connect("n1").hangUp();
    await t.clock.advance(reconnectGraceMs - 100);
    const again = t.connect("n1");
    await sendHeartbeats(t, [again], 10_000);
    expect(t.node("n1").state).toBe("ready");
  });

  test("a new leader gives nodes time to find it", async () => {
    const t = setUp();
    const found = t.connect("n1");
    await sendHeartbeats(t, [found], leaderGraceMs - 500);
    expect(t.node("n2").state).toBe("ready");
    await sendHeartbeats(t, [found], 1_000);
    expect(t.node("n2").state).toBe("down");
    expect(t.node("n1").state).toBe("ready");
  });
});

describe("assignments", () => {
  test("are sent as diffs, with concurrent changes in one message", async () => {
    const t = setUp();
    const pair = t.connect("n1");
    await t.clock.advance(10);
    const before = pair.sent.length;
    t.addTask("a", "n1");
    t.addTask("b", "n1");
    t.addTask("c", "n2");
    await t.clock.advance(10);
    const [diff, ...more] = pair.sent.slice(before);
    expect(more).toEqual([]);
    if (diff?.kind !== "assign-diff") throw new Error("no difference");
    expect([diff.from, diff.revision]).toEqual([1, 2]);
    expect(diff.put.tasks.map(({ id }) => id)).toEqual(["a", "b"]);
    pair.deliver({ kind: "applied", revision: 2 });
    expect(t.dispatcher.sessions()[0]?.appliedRevision).toBe(2);
    t.proposer.commit([updateRow("tasks", t.task("a"), { desired: "shutdown" })]);
    t.proposer.commit([
      { table: "tasks", kind: "remove", id: "b", expect: t.task("b").meta.version },
    ]);
    await t.clock.advance(10);
    const last = pair.sent.at(-1);
    if (last?.kind !== "assign-diff") throw new Error("no difference");
    expect(last.put.tasks.map(({ desired }) => desired)).toEqual(["shutdown"]);
    expect(last.remove.tasks).toEqual(["b"]);
  });

  test("a new manager is announced once to every node", async () => {
    const t = setUp();
    const pair = t.connect("n1", { clusterAddress: "192.0.2.1:2377" });
    await t.clock.advance(10);
    const manager = { raftId: "r1", address: "192.0.2.1:2377" };
    t.proposer.commit([updateRow("nodes", t.node("n1"), { manager })]);
    await t.clock.advance(10);
    const told = pair.sent.filter((message) => message.kind === "membership");
    expect(told).toHaveLength(2);
    expect(told[1]).toMatchObject({
      managers: ["192.0.2.1:2377", "192.0.2.2:2377"],
      role: "manager",
      raftId: "r1",
    });
  });

  test("a manager whose address changed sees its new address in the first membership message", () => {
    const t = setUp();
    const manager = { raftId: "r1", address: "192.0.2.1:2377" };
    t.proposer.commit([updateRow("nodes", t.node("n1"), { manager })]);
    const pair = t.connect("n1", { clusterAddress: "192.0.2.9:2377" });
    expect(pair.sent[1]).toMatchObject({ managers: ["192.0.2.9:2377", "192.0.2.2:2377"] });
  });
});

describe("statuses", () => {
  test("are stored in one entry and acknowledged once committed", async () => {
    const t = setUp();
    t.addTask("a", "n1");
    t.addTask("b", "n1");
    const pair = t.connect("n1");
    await t.clock.advance(10);
    const entries = t.proposer.entries.length;
    pair.deliver({
      kind: "status",
      updates: [
        { taskId: "a", status: status("preparing") },
        { taskId: "b", status: status("running", { pid: 7 }) },
      ],
    });
    pair.deliver({ kind: "status", updates: [{ taskId: "a", status: status("running") }] });
    await t.clock.advance(10);
    expect(t.proposer.entries.length - entries).toBe(1);
    const { state, appliedAt } = t.task("a").status;
    expect(state).toBe("running");
    expect(appliedAt).toBe(t.task("a").runningAt);
    const stored = pair.sent.filter((message) => message.kind === "status-stored");
    expect(stored.flatMap(({ taskIds }) => taskIds).sort()).toEqual(["a", "b"]);
  });

  test.each<[string, string, unknown]>([
    ["goes back", "a", status("accepted")],
    ["says the same", "a", status("running")],
    ["is another node's", "other", status("failed")],
    ["is of a task that is gone", "gone", status("failed")],
  ])("a status that %s changes nothing and is acknowledged", async (_what, taskId, one) => {
    const t = setUp();
    t.addTask("a", "n1");
    t.addTask("other", "n2", "running");
    const pair = t.connect("n1");
    pair.deliver({ kind: "status", updates: [{ taskId: "a", status: status("running") }] });
    await t.clock.advance(10);
    const before = t.store.digest();
    const sent = pair.sent.length;
    pair.deliver({ kind: "status", updates: [{ taskId, status: one as TaskStatus }] });
    await t.clock.advance(10);
    expect(t.store.digest()).toBe(before);
    expect(pair.sent.slice(sent)).toEqual([{ kind: "status-stored", taskIds: [taskId] }]);
  });

  test("that are malformed are dropped", async () => {
    const t = setUp();
    t.addTask("a", "n1");
    const pair = t.connect("n1");
    await t.clock.advance(10);
    const before = t.store.digest();
    const bad: unknown[] = [
      null,
      { taskId: 1 },
      { taskId: "a", status: { ...status("running"), state: "orphaned" } },
      { taskId: "a", status: { ...status("running"), message: null } },
      { taskId: "a", status: { ...status("running"), at: "now" } },
    ];
    pair.deliver({ kind: "status", updates: bad as never });
    await t.clock.advance(10);
    expect(t.store.digest()).toBe(before);
  });

  test("survive a period without a leader and a conflict with another writer", async () => {
    const t = setUp();
    t.addTask("a", "n1");
    const pair = t.connect("n1");
    await t.clock.advance(10);
    t.proposer.unavailable = true;
    pair.deliver({ kind: "status", updates: [{ taskId: "a", status: status("running") }] });
    await t.clock.advance(1_000);
    expect(t.task("a").status.state).toBe("assigned");
    t.proposer.unavailable = false;
    const propose = t.proposer.propose.bind(t.proposer);
    let interfered = false;
    t.proposer.propose = async (groups) => {
      if (!interfered)
        t.proposer.commit([updateRow("tasks", t.task("a"), { desired: "shutdown" })]);
      interfered = true;
      return await propose(groups);
    };
    await t.clock.advance(300);
    await settle();
    expect([t.task("a").status.state, t.task("a").desired]).toEqual(["running", "shutdown"]);
    expect(kinds(pair).filter((kind) => kind === "status-stored")).toHaveLength(1);
  });

  test("in the hello are handled like any others", async () => {
    const t = setUp();
    t.addTask("a", "n1");
    t.connect("n1", { statuses: [{ taskId: "a", status: status("failed", { exitCode: 3 }) }] });
    await t.clock.advance(10);
    expect(t.task("a").status).toMatchObject({ state: "failed", exitCode: 3 });
  });
});

test("a leader that was paused first reads its queued messages", async () => {
  const t = setUp();
  let heldUpMs = 0;
  const clock = {
    now: () => (t.clock.now() + heldUpMs) as InstantMs,
    wakeAt: (at: InstantMs, callback: () => void) =>
      t.clock.wakeAt((at - heldUpMs) as InstantMs, callback),
  };
  const parts = {
    store: t.store,
    proposer: t.proposer,
    random: createTestRandom(),
    log: silentLog,
  };
  const dispatcher = createDispatcher({ ...parts, clock });
  t.dispatcher.stop(null);
  dispatcher.start();
  const pair = t.connect("n1", {}, dispatcher);
  await t.clock.advance(2_500);
  heldUpMs = 10_000;
  // The deadline timer fires late, while a heartbeat is still unread.
  await t.clock.advance(1_000);
  pair.deliver({ kind: "heartbeat", sequence: 1 });
  await t.clock.advance(1_000);
  expect(t.node("n1").state).toBe("ready");
  expect(pair.closed()).toBeNull();
  // If the node stays silent after that, it is marked down as usual.
  await t.clock.advance(17_000);
  expect(t.node("n1").state).toBe("down");
  dispatcher.stop(null);
});
