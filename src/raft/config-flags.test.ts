/**
 * Checks that each RaftConfig flag behaves as documented, by running the same steps with the flag
 * on and off.
 */
import { expect, test } from "vitest";
import type { RaftConfig } from "./config.ts";
import { RAFT_DEFAULTS } from "./limits.ts";
import { ABC, singleChange } from "./testing/by-hand.ts";
import { Cluster } from "./testing/cluster.ts";

const TICKS = RAFT_DEFAULTS.electionTicks;

function led(options: Partial<RaftConfig>): Cluster {
  const cluster = Cluster.of(ABC, 1, options);
  cluster.elect("a");
  return cluster;
}

test.each([true, false])(
  "sendAppendsImmediately %s: controls whether proposals are sent individually or batched",
  (on) => {
    const cluster = led({ sendAppendsImmediately: on });
    for (const text of ["x", "y", "z"]) cluster.propose("a", text);
    const sizes = cluster
      .core("a")
      .ready()
      .messages.map((message) => (message.kind === "append" ? message.entries.length : 0));
    expect(sizes).toEqual(on ? [1, 1, 1, 1, 1, 1] : [3, 3]);
  },
);

test.each([true, false])("preVote %s: controls whether a partitioned peer keeps its term", (on) => {
  const cluster = led({ preVote: on });
  const { term } = cluster.core("c").status();
  cluster.isolate("c");
  cluster.tick(10 * TICKS);
  expect(cluster.core("c").status().term > term).toBe(!on);
});

test.each([true, false])(
  "checkQuorum %s: controls whether a leader without a quorum steps down",
  (on) => {
    const cluster = led({ checkQuorum: on });
    cluster.isolate("a");
    cluster.tick(3 * TICKS);
    expect(cluster.core("a").status().role === "leader").toBe(!on);
  },
);

test.each([true, false])(
  "stepDownOnRemoval %s: controls whether a removed leader steps down",
  (on) => {
    const cluster = led({ stepDownOnRemoval: on });
    cluster.core("a").proposeMembership(singleChange("remove", "a"));
    cluster.settle();
    expect(cluster.core("a").status().role).toBe(on ? "follower" : "leader");
    expect(cluster.propose("a", "x")).toMatchObject({ ok: false, reason: "removed" });
  },
);

test.each([true, false])(
  "disableProposalForwarding %s: controls whether a follower rejects or forwards proposals",
  (on) => {
    const cluster = led({ disableProposalForwarding: on });
    expect(cluster.propose("b", "x").ok).toBe(!on);
    cluster.tick(1);
    expect(cluster.peer("a").applied).toEqual(on ? [] : ["x"]);
  },
);

test.each(["told", "empty-entry"] as const)("refusedMembership %s", (refusedMembership) => {
  const cluster = led({ refusedMembership });
  cluster.core("a").proposeMembership(singleChange("remove", "c"));
  const second = cluster.core("a").proposeMembership(singleChange("remove", "b"));
  cluster.settle();
  expect(second.ok).toBe(refusedMembership === "empty-entry");
  expect(cluster.core("a").status().membership.voters).toEqual(["a", "b"]);
  const last = cluster.peer("a").disk.state.entries.at(-1)?.kind;
  expect(last).toBe(refusedMembership === "told" ? "membership" : "empty");
});

test.each([true, false])("rejectionsCarryCommit %s", (on) => {
  const cluster = led({ rejectionsCarryCommit: on });
  cluster.core("b").step({
    kind: "vote",
    from: "c",
    to: "b",
    term: 9,
    lastIndex: 0,
    lastTerm: 0,
    transfer: true,
  });
  const reply = cluster.core("b").ready().messagesAfterAppend[0];
  expect(reply).toMatchObject({ kind: "vote-reply", granted: false });
  expect(reply !== undefined && "committed" in reply).toBe(on);
});

test("trace reports steps with etcd's event names", () => {
  const names: string[] = [];
  const cluster = led({ trace: ({ name, nid }) => names.push(`${nid} ${name}`) });
  cluster.core("a").proposeMembership(singleChange("remove", "c"));
  cluster.settle();
  for (const step of ["InitState", "BecomeCandidate", "BecomeLeader", "Replicate", "Commit"]) {
    expect(names).toContain(`a ${step}`);
  }
  expect(names.indexOf("a ChangeConf")).toBeLessThan(names.indexOf("a ApplyConfChange"));
  expect(names).toContain("b ReceiveAppendEntriesRequest");
});
