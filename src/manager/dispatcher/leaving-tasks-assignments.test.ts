/**
 * Checks that a task's stop is sent only after no node routes clients to it. The tests use two
 * nodes on one network.
 */
import { describe, expect, test } from "vitest";
import { aNetwork } from "../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import {
  type Pair,
  sendHeartbeats,
  service,
  setUp,
  status,
} from "../testing/dispatcher-fixture.ts";
import { testTask } from "../testing/rows.ts";
import { leavingMsMax } from "./limits.ts";

describe("a task that must stop", () => {
  const attachment = (host: number) => ({
    networkId: "net",
    address: `10.0.1.${host}`,
    prefixLength: 24,
    mac: `02:42:0a:00:01:0${host}`,
    aliases: [],
  });
  /** Creates two tasks on one network, each on its own node. */
  function setUpNetwork() {
    const t = setUp();
    t.proposer.commit([insertRow("networks", aNetwork("net"))]);
    for (const [id, nodeId, host] of [
      ["a", "n1", 2],
      ["b", "n2", 3],
    ] as const) {
      const row = testTask(id, service, { nodeId, attachments: [attachment(host)] });
      t.proposer.commit([insertRow("tasks", { ...row, status: status("running") })]);
    }
    const stop = () =>
      t.proposer.commit([updateRow("tasks", t.task("a"), { desired: "shutdown" })]);
    return { ...t, stop };
  }
  /** Returns the task as last sent to the node, and whether the node routes clients to it. */
  function told(pair: Pair, taskId: string) {
    const sets = pair.sent.flatMap((message) =>
      message.kind === "assign-all"
        ? [message.set]
        : message.kind === "assign-diff"
          ? [message.put]
          : [],
    );
    const tasks = sets.flatMap(({ tasks: list }) => list.filter(({ id }) => id === taskId));
    const peers = sets.flatMap(({ peers: list }) => list.filter((one) => one.taskId === taskId));
    return [tasks.at(-1)?.desired, peers.at(-1)?.named];
  }
  const apply = (pair: Pair): void => {
    const revisions = pair.sent.flatMap((one) => ("revision" in one ? [one.revision] : []));
    pair.deliver({ kind: "applied", revision: Math.max(...revisions) });
  };

  test("is stopped once no node routes clients to it", async () => {
    const t = setUpNetwork();
    const [n1, n2] = [t.connect("n1"), t.connect("n2")];
    for (const pair of [n1, n2]) apply(pair);
    await t.clock.advance(10);
    t.stop();
    await t.clock.advance(10);
    expect([told(n1, "a"), told(n2, "a")]).toEqual([
      ["running", false],
      [undefined, false],
    ]);
    apply(n1);
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("running");
    apply(n2);
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("is stopped after a timeout, regardless of the other nodes", async () => {
    const t = setUpNetwork();
    const [n1, n2] = [t.connect("n1"), t.connect("n2")];
    await t.clock.advance(10);
    t.stop();
    await sendHeartbeats(t, [n1, n2], leavingMsMax - 500);
    expect(told(n1, "a")[0]).toBe("running");
    await sendHeartbeats(t, [n1, n2], 1_000);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("keeps running under a new leader until the other nodes have connected and stopped routing to it", async () => {
    const t = setUpNetwork();
    t.stop();
    const next = t.newDispatcher();
    next.start();
    const n1 = t.connect("n1", {}, next);
    apply(n1);
    await t.clock.advance(100);
    expect(told(n1, "a")).toEqual(["running", false]);
    apply(t.connect("n2", {}, next));
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("waits for a late node until that node is marked down", async () => {
    const t = setUpNetwork();
    const n1 = t.connect("n1");
    apply(n1);
    t.proposer.unavailable = true;
    await sendHeartbeats(t, [n1], 30_000);
    t.stop();
    await t.clock.advance(10);
    apply(n1);
    await t.clock.advance(10);
    expect(told(n1, "a")).toEqual(["running", false]);
    apply(t.connect("n2"));
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("waits for a silent node until that node is marked down", async () => {
    const t = setUpNetwork();
    const [n1, n2] = [t.connect("n1"), t.connect("n2")];
    for (const pair of [n1, n2]) apply(pair);
    t.proposer.unavailable = true;
    await sendHeartbeats(t, [n1], 30_000);
    expect(n2.closed()).toBe("heartbeats missed");
    t.stop();
    await t.clock.advance(10);
    apply(n1);
    await t.clock.advance(10);
    expect(told(n1, "a")).toEqual(["running", false]);
    t.proposer.commit([updateRow("nodes", t.node("n2"), { state: "down" })]);
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("waits for a node that has not left the network yet", async () => {
    const t = setUpNetwork();
    const [n1, n2] = [t.connect("n1"), t.connect("n2")];
    for (const pair of [n1, n2]) apply(pair);
    t.proposer.commit([removeRow("tasks", t.task("b"))]);
    await t.clock.advance(10);
    t.stop();
    await t.clock.advance(10);
    apply(n1);
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("running");
    apply(n2);
    await t.clock.advance(10);
    expect(told(n1, "a")[0]).toBe("shutdown");
  });

  test("is stopped immediately if no node routes to it", async () => {
    const t = setUpNetwork();
    t.addTask("c", "n1", "running");
    const n1 = t.connect("n1");
    t.connect("n2");
    t.proposer.commit([updateRow("tasks", t.task("c"), { desired: "remove" })]);
    await t.clock.advance(3);
    expect(told(n1, "c")[0]).toBe("remove");
  });
});
