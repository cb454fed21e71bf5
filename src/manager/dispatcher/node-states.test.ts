/** Tests how the dispatcher handles stopped daemons and nodes that return after a silence. */
import { describe, expect, test } from "vitest";
import { isShuttingDown } from "../../model/node.ts";
import { updateRow } from "../../store/actions.ts";
import {
  type DispatcherFixture,
  sendHeartbeats,
  setUp,
  status,
} from "../testing/dispatcher-fixture.ts";
import { StoppedDaemons } from "./stopped-daemons.ts";

async function stopDaemon(t: DispatcherFixture, leavesSwarm = false): Promise<void> {
  const pair = t.connect("n1");
  await t.clock.advance(100);
  pair.deliver({ kind: "stopping", leavesSwarm });
  await t.clock.advance(100);
  expect(pair.sent.at(-1)).toEqual({ kind: "stopping-stored" });
  pair.hangUp();
}

describe("a daemon that announces its stop", () => {
  test.each([false, true])("is down after two minutes (new leader: %s)", async (newLeader) => {
    const t = setUp();
    await stopDaemon(t);
    if (newLeader) {
      t.dispatcher.stop(null);
      t.newDispatcher().start();
    }
    await t.clock.advance(119_000);
    expect(t.node("n1").state).toBe("disconnected");
    await t.clock.advance(2_000);
    expect(t.node("n1")).toMatchObject({ state: "down", silence: { elapsedMs: 0 } });
  });

  test("is ready when it starts again", async () => {
    const t = setUp();
    await stopDaemon(t);
    await t.clock.advance(10_000);
    t.connect("n1");
    await t.clock.advance(100);
    expect(t.node("n1")).toMatchObject({ state: "ready", stateMessage: "" });
  });

  test("is down immediately if it leaves the swarm", async () => {
    const t = setUp();
    await stopDaemon(t, true);
    expect(t.node("n1")).toMatchObject({ state: "down", silence: { hasLeft: true } });
  });

  test.each([
    { host: "stays up", respondsUntilMs: Number.POSITIVE_INFINITY, lostAfterMs: 120_000 },
    { host: "is shut down after 10 s", respondsUntilMs: 10_000, lostAfterMs: 13_000 },
    { host: "drops all probes", respondsUntilMs: 0, lostAfterMs: 120_000 },
  ])("whose host $host is lost after $lostAfterMs ms", async ({ respondsUntilMs, lostAfterMs }) => {
    const { clock, node } = setUp();
    const begin = clock.now();
    const lost: number[] = [];
    const daemons = new StoppedDaemons(
      { clock, probeHost: async () => clock.now() - begin < respondsUntilMs },
      () => lost.push(clock.now() - begin),
    );
    daemons.observe("n1", { ...node("n1"), state: "disconnected" });
    await clock.advance(200_000);
    expect(lost).toEqual([lostAfterMs]);
  });
});

describe("a host that shuts down", () => {
  test("is down once its session is lost, and ready after the boot", async () => {
    const t = setUp();
    const pair = t.connect("n1");
    pair.deliver({ kind: "host-shutdown" });
    await sendHeartbeats(t, [pair], 200_000);
    expect(pair.sent).toContainEqual({ kind: "stopping-stored" });
    expect(isShuttingDown(t.node("n1"))).toBe(true);
    pair.hangUp();
    await t.clock.advance(3_100);
    expect(t.node("n1")).toMatchObject({ state: "down", stateMessage: "the host was shut down" });
    t.connect("n1");
    await t.clock.advance(100);
    expect(t.node("n1")).toMatchObject({ state: "ready", hostShutdown: false });
  });

  test("does not become ready in a new session", async () => {
    const t = setUp();
    const states = new Set<string>();
    t.store.watch(() => states.add(t.node("n1").state));
    t.connect("n1", { isShuttingDown: true });
    await t.clock.advance(100);
    expect([...states]).toEqual(["disconnected"]);
  });

  test("is not confused with a later daemon stop after an earlier release was the leader", async () => {
    const t = setUp();
    t.proposer.commit([updateRow("nodes", t.node("n1"), { state: "ready", hostShutdown: true })]);
    await stopDaemon(t);
    expect(isShuttingDown(t.node("n1"))).toBe(false);
  });
});

describe("a node that returns with a suspended task", () => {
  async function suspended(state: "running" | "preparing"): Promise<DispatcherFixture> {
    const t = setUp();
    t.addTask("a", "n1", state);
    await t.clock.advance(30_000);
    const suspension = { desired: "running", isOverdue: false } as const;
    t.proposer.commit([updateRow("tasks", t.task("a"), { desired: "shutdown", suspension })]);
    return t;
  }

  test.each([
    ["running", "running"],
    ["preparing", "ready"],
  ] as const)(
    "that is %s gets the desired state %s until the suspension ends",
    async (state, desired) => {
      const t = await suspended(state);
      const pair = t.connect("n1");
      await t.clock.advance(100);
      expect(pair.sent.find(({ kind }) => kind === "assign-all")).toMatchObject({
        set: { tasks: [{ desired }] },
      });
      t.proposer.commit([updateRow("tasks", t.task("a"), { suspension: null })]);
      await t.clock.advance(100);
      expect(pair.sent.at(-1)).toMatchObject({ put: { tasks: [{ desired: "shutdown" }] } });
    },
  );

  test("stores a terminal state before it is ready, even if the task is not suspended yet", async () => {
    const t = setUp();
    t.addTask("a", "n1", "running");
    await t.clock.advance(30_000);
    const order: string[] = [];
    t.store.watch(({ changes }) => order.push(changes.map(({ table }) => table).join()));
    t.connect("n1", { statuses: [{ taskId: "a", status: status("failed") }] });
    await t.clock.advance(100);
    expect(order).toEqual(["tasks", "nodes"]);
  });

  test("is marked ready only after that task's terminal state is stored", async () => {
    const t = await suspended("running");
    const order: string[] = [];
    t.store.watch(({ changes }) => order.push(changes.map(({ table }) => table).join()));
    t.connect("n1", { statuses: [{ taskId: "a", status: status("failed") }] });
    await t.clock.advance(100);
    expect(order).toEqual(["tasks", "nodes"]);
    expect(t.node("n1")).toMatchObject({ state: "ready", silence: null });
  });
});
