/**
 * Tests that rights follow the rows without locking out a new manager or one whose rows are stale.
 * SwarmAccess runs on a real store with scripted manager responses.
 */
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import type { RequiredRight } from "../io/cluster/open-grants.ts";
import { systemClock } from "../io/host/system-clock.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { aCluster, aNode, instant } from "../model/testing/rows.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { NodeRights, RightsSummary } from "../wire/node-rights.ts";
import { SwarmAccess } from "./swarm-access.ts";

const summary: RightsSummary = { managerIds: ["m1"], removedCount: 1, lastRemoved: ["gone"] };
const partial: RightsSummary = { ...summary, removedCount: 100 };
const noAnswer = () => Promise.reject(failure("unavailable", "no answer"));

function outcome(
  access: SwarmAccess,
  nodeId: string,
  need: RequiredRight,
  key = "new",
): Promise<string> {
  return access.check({ nodeId, clusterId: "c", role: "manager", key: () => key }, need).then(
    () => "allowed",
    (error: ShoalError) => error.code,
  );
}

test.each<[string, RightsSummary | undefined, string, RequiredRight, NodeRights | null, string]>([
  ["a listed manager", summary, "m1", "manager", null, "allowed"],
  ["a manager that was just promoted", summary, "n", "manager", "manager", "allowed"],
  ["a demoted manager", summary, "n", "manager", "worker", "forbidden"],
  ["an unlisted manager that no manager confirms", summary, "n", "manager", null, "forbidden"],
  ["a recently removed node", summary, "gone", "member", null, "forbidden"],
  ["any other node while all removals are listed", summary, "n", "member", null, "allowed"],
  ["a node that was removed long ago", partial, "n", "member", "none", "forbidden"],
  ["a confirmed member", partial, "n", "member", "worker", "allowed"],
  ["a node that no manager confirms", partial, "n", "member", null, "unavailable"],
  ["a manager under a leader of an earlier release", undefined, "n", "manager", null, "allowed"],
])("on a worker: %s", async (_, summary, nodeId, need, answer, expected) => {
  const queryManager = answer === null ? noAnswer : async () => answer;
  const access = new SwarmAccess({ clock: systemClock, summary, queryManager });
  expect(await outcome(access, nodeId, need)).toBe(expected);
});

test("a worker queries a member's rights once, and again after the next removal", async () => {
  const answers: NodeRights[] = ["worker", "none"];
  const queryManager = async () => answers.shift() ?? "worker";
  const access = new SwarmAccess({
    clock: systemClock,
    summary: partial,
    queryManager,
  });
  expect(await outcome(access, "n", "member")).toBe("allowed");
  expect(await outcome(access, "n", "member")).toBe("allowed");
  access.setSummary({ ...partial, removedCount: 200 });
  expect(await outcome(access, "n", "member")).toBe("forbidden");
});

test.each<[string, "current" | "behind" | "leaderless", string, RequiredRight, string, string]>([
  ["a worker's row", "current", "n", "raft", "new", "forbidden"],
  ["a worker's row", "current", "n", "manager", "new", "forbidden"],
  ["no row", "current", "unknown", "member", "new", "forbidden"],
  ["a node that may be the new leader", "behind", "n", "raft", "new", "allowed"],
  ["a node that may be the new leader", "leaderless", "unknown", "raft", "new", "allowed"],
  ["the key of a demoted manager", "leaderless", "n", "raft", "old", "forbidden"],
  ["a removed node", "leaderless", "gone", "raft", "new", "forbidden"],
  ["a worker's row", "leaderless", "n", "manager", "new", "forbidden"],
])("on a manager: %s while it is %s (%s, %s)", async (_, state, nodeId, need, key, expected) => {
  const store = createStore(controlFeatures);
  const rows = [
    insertRow("clusters", aCluster({ removedNodes: ["gone"] })),
    insertRow("nodes", aNode("n", { manager: null, demotedKey: "old" })),
  ];
  store.apply(1, { proposalId: "p", at: instant(0), groups: [rows] });
  const access = new SwarmAccess({
    clock: systemClock,
    summary: undefined,
    queryManager: noAnswer,
  });
  access.setManager({
    store,
    raft: {
      linearize: state === "current" ? async () => {} : noAnswer,
      onLeadership: () => () => {},
      status: () => ({ leader: state === "leaderless" ? null : "r1" }),
      diskStatus: () => ({ error: null }),
    },
  });
  expect(await outcome(access, nodeId, need, key)).toBe(expected);
});

test("a manager whose log has failed takes rights from the leader instead of its old rows", async () => {
  const store = createStore(controlFeatures);
  const manager = { raftId: "r2", address: "192.0.2.2:2377" };
  const rows = [insertRow("clusters", aCluster()), insertRow("nodes", aNode("n", { manager }))];
  store.apply(1, { proposalId: "p", at: instant(0), groups: [rows] });
  const access = new SwarmAccess({
    clock: systemClock,
    summary: { managerIds: [], lastRemoved: [], removedCount: 0 },
    queryManager: noAnswer,
  });
  let error: string | null = null;
  const raft = {
    linearize: noAnswer,
    onLeadership: () => () => {},
    status: () => ({ leader: "r1" }),
    diskStatus: () => ({ error }),
  };
  access.setManager({ store, raft });
  expect(await outcome(access, "n", "manager")).toBe("allowed");
  error = "EROFS";
  expect(await outcome(access, "n", "manager")).toBe("forbidden");
});
