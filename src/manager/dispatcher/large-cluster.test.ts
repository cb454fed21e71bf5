import { expect, test } from "vitest";
import { insertRow, updateRow } from "../../store/actions.ts";
import {
  type DispatcherFixture,
  type Pair,
  sendHeartbeats,
  setUp,
} from "../testing/dispatcher-fixture.ts";
import { testNode } from "../testing/rows.ts";

/** Adds nodes that the dispatcher does not wait for, until the cluster has `size` nodes. */
function growCluster(size: number, t: DispatcherFixture = setUp()): DispatcherFixture {
  const from = t.store.view().table("nodes").size;
  const rows = Array.from({ length: size - from }, (_, at) =>
    testNode(`more${from + at}`, { state: "down" }),
  );
  t.proposer.commit(rows.map((row) => insertRow("nodes", row)));
  return t;
}

function slowdowns(pair: Pair): number[] {
  return pair.sent.flatMap((message) => (message.kind === "pace" ? [message.slowdown] : []));
}

test.each([
  [100, []],
  [101, [2]],
  [1_000, [5]],
])("an agent in a cluster of %i nodes receives the slowdowns %j", async (size, told) => {
  const t = growCluster(size);
  const pair = t.connect("n1");
  expect(slowdowns(pair)).toEqual(told);
  await sendHeartbeats(t, [pair], 1_000);
  expect(slowdowns(pair)).toEqual(told);
});

test("a leader with --slowdown sends it even in a small cluster, and extends its timeouts to match", async () => {
  const t = setUp(10);
  expect(slowdowns(t.connect("n1"))).toEqual([10]);
  await t.clock.advance(29_000);
  expect([t.node("n1").state, t.node("n2").state]).toEqual(["ready", "ready"]);
  await t.clock.advance(5_000);
  expect([t.node("n1").state, t.node("n2").state]).toEqual(["down", "ready"]);
});

test("an open session adapts to the cluster size, but does not exceed a configured period", async () => {
  const t = setUp();
  const pair = t.connect("n1");
  await sendHeartbeats(growCluster(401, t), [pair], 500);
  for (const row of [...t.store.view().table("clusters").all()]) {
    t.proposer.commit([
      updateRow("clusters", row, { spec: { ...row.spec, heartbeatPeriodNs: 2.5e9 } }),
    ]);
  }
  await sendHeartbeats(t, [pair], 500);
  expect(slowdowns(pair)).toEqual([5, 2]);
});

test.each([
  ["falls silent", 15_000],
  ["hangs up", 30_000],
])("a node that %s has %i ms", async (how, ms) => {
  const t = growCluster(401);
  const pair = t.connect("n1");
  if (how === "hangs up") pair.hangUp();
  await t.clock.advance(ms - 100);
  expect(t.node("n1").state).toBe("ready");
  await t.clock.advance(1_700);
  expect(t.node("n1").state).toBe("down");
});

test.each([
  [100, 5_000, 6_000],
  [401, 1_000, 31_000],
  [401, 29_000, 59_000],
])(
  "a new leader of %i nodes that gets a session after %i ms waits %i ms for the others",
  async (size, cameMs, waitsMs) => {
    const t = growCluster(size);
    t.dispatcher.stop(null);
    const next = t.newDispatcher();
    next.start();
    await t.clock.advance(cameMs);
    const pair = t.connect("n1", {}, next);
    await t.clock.advance(waitsMs - cameMs - 100);
    // A node that connects a second time does not extend the grace period of the others.
    pair.hangUp();
    t.connect("n1", {}, next);
    expect(t.node("n2").state).toBe("ready");
    await t.clock.advance(200);
    expect(t.node("n2").state).toBe("down");
  },
);

test("a slow session is asked for a heartbeat when a clone of its host connects", () => {
  const t = growCluster(401);
  const original = t.connect("n1", { instance: "a" });
  t.connect("n1", { instance: "b" });
  expect(slowdowns(original)).toEqual([5, 5]);
});

test.each([3_600_000, -3_600_000])(
  "shifting the leader's clock by %i ms does not change when a silent node is marked down",
  async (byMs) => {
    const t = setUp(10);
    const pair = t.connect("n1");
    await t.clock.advance(9_000);
    await sendHeartbeats(t, [pair], 100);
    t.clock.jump(byMs);
    await t.clock.advance(29_000);
    expect(t.node("n1").state).toBe("ready");
    await t.clock.advance(5_000);
    expect(t.node("n1").state).toBe("down");
  },
);
