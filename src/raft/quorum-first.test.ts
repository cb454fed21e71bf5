/**
 * Checks that small batches go to a minimal quorum first, that the other peers catch up, and that
 * nothing is deferred when the cluster is unstable.
 */
import { describe, expect, test } from "vitest";
import { EMPTY_STATE } from "./bootstrap.ts";
import type { RaftConfig } from "./config.ts";
import { DEFERRED_LAG_MAX, RAFT_DEFAULTS } from "./limits.ts";
import { ABC, singleChange } from "./testing/by-hand.ts";
import { Cluster } from "./testing/cluster.ts";
import type { Message, PeerId } from "./types.ts";

const TICKS = RAFT_DEFAULTS.electionTicks;

/** Creates an idle cluster with `a` as its leader. */
function settledCluster(
  ids: readonly PeerId[] = ABC,
  options: Partial<RaftConfig> = { deferEntriesMax: 2 },
): Cluster {
  const cluster = Cluster.of(ids, 1, options);
  cluster.elect("a");
  cluster.tick(1);
  return cluster;
}

/** Returns the peers that receive entries in the leader's next Ready. */
function recipients(cluster: Cluster): string[] {
  cluster.processReady("a");
  return cluster.network.filter(hasEntries).map(({ to }) => to);
}

function hasEntries(message: Message): boolean {
  return message.kind === "append" && message.entries.length > 0;
}

function lengths(cluster: Cluster): number[] {
  return [...cluster.peers.keys()].map((id) => cluster.core(id).status().lastIndex);
}

describe("deferEntriesMax", () => {
  test("commits an entry with one of two followers, and sends the other follower a batch later", () => {
    const cluster = settledCluster();
    const before = cluster.core("a").status().commit;
    for (let n = 1; n <= 3; n += 1) {
      cluster.propose("a", `v${n}`);
      expect(recipients(cluster)).toEqual(["b"]);
      cluster.settle();
      expect(cluster.core("a").status().commit).toBe(before + n);
    }
    expect(lengths(cluster)).toEqual([before + 3, before + 3, before]);
    expect(cluster.core("a").deferredThrough()).toBe(before + 3);
    cluster.core("a").sendDeferred();
    expect(cluster.core("a").deferredThrough()).toBeNull();
    cluster.processReady("a");
    const late = cluster.network.filter(hasEntries);
    expect(late).toMatchObject([{ to: "c", commit: before + 3 }]);
    expect(late[0]).toHaveProperty("entries.length", 3);
    cluster.settle();
    expect(cluster.core("c").status().commit).toBe(before + 3);
  });

  test("is off by default", () => {
    const cluster = settledCluster(ABC, {});
    cluster.propose("a", "x");
    expect(recipients(cluster)).toEqual(["b", "c"]);
    expect(cluster.core("a").deferredThrough()).toBeNull();
  });

  test.each([
    [2, ["b"]],
    [3, ["b"]],
    [4, ["b", "c"]],
    [5, ["b", "c"]],
  ])("with %i voters, sends an entry only to as many as a quorum needs", (count, first) => {
    const cluster = settledCluster(["a", "b", "c", "d", "e"].slice(0, count));
    cluster.propose("a", "x");
    expect(recipients(cluster)).toEqual(first);
  });

  test("defers entries for one tick at most, whatever the driver does", () => {
    const cluster = settledCluster();
    cluster.propose("a", "x");
    cluster.settle();
    expect(new Set(lengths(cluster)).size).toBe(2);
    cluster.tick(1, ["a"]);
    expect(new Set(lengths(cluster)).size).toBe(1);
  });

  test("falls back to the other follower if the first does not answer, and prefers it afterward", () => {
    const cluster = settledCluster();
    cluster.isolate("b");
    cluster.propose("a", "x");
    cluster.settle();
    const { commit, lastIndex } = cluster.core("a").status();
    expect(commit).toBe(lastIndex - 1);
    cluster.core("a").sendDeferred();
    cluster.settle();
    expect(cluster.core("a").status().commit).toBe(lastIndex);
    cluster.heal();
    cluster.tick(2);
    cluster.propose("a", "y");
    expect(recipients(cluster)).toEqual(["c"]);
  });

  test("sends entries to all peers if there are too many, or if others are in flight", () => {
    const cluster = settledCluster();
    for (let n = 0; n < 3; n += 1) cluster.propose("a", `v${n}`);
    expect(recipients(cluster)).toEqual(["b", "c"]);
    cluster.settle();
    cluster.propose("a", "alone");
    expect(recipients(cluster)).toEqual(["b"]);
    cluster.network = cluster.network.filter((message) => !hasEntries(message));
    cluster.propose("a", "behind it");
    expect(recipients(cluster)).toEqual(["b", "c"]);
    expect(cluster.network.filter(hasEntries)).toMatchObject([
      { to: "b", entries: { length: 1 } },
      { to: "c", entries: { length: 2 } },
    ]);
    expect(cluster.core("a").deferredThrough()).toBeNull();
  });

  test("sends entries to all peers while a membership change is pending", () => {
    const cluster = settledCluster();
    cluster.add("l", EMPTY_STATE);
    cluster.core("a").proposeMembership(singleChange("add-learner", "l"));
    expect(recipients(cluster)).toEqual(["b", "c"]);
    cluster.settle();
    cluster.tick(2);
    cluster.propose("a", "x");
    expect(recipients(cluster)).toEqual(["b"]);
    cluster.settle();
    cluster.tick(1);
    expect(new Set(lengths(cluster)).size).toBe(1);
  });

  test("sends entries to all while a follower is silent", () => {
    const cluster = settledCluster();
    cluster.isolate("c");
    cluster.core("a").peerUnreachable("c");
    cluster.tick(TICKS + 1);
    cluster.propose("a", "x");
    expect(recipients(cluster)).toContain("b");
    expect(cluster.core("a").deferredThrough()).toBeNull();
  });

  test("sends deferred entries when the first peer's connection closes", () => {
    const cluster = settledCluster();
    cluster.propose("a", "x");
    expect(recipients(cluster)).toEqual(["b"]);
    cluster.isolate("b");
    cluster.core("a").peerUnreachable("b");
    cluster.settle();
    const { commit, lastIndex } = cluster.core("a").status();
    expect(commit).toBe(lastIndex);
  });

  test("does not defer a follower's own proposals for it", () => {
    const cluster = settledCluster();
    cluster.propose("a", "before");
    expect(recipients(cluster)).toEqual(["b"]);
    cluster.settle();
    cluster.propose("c", "its own");
    cluster.processReady("c");
    while (cluster.network.length > 0) cluster.deliver();
    expect(recipients(cluster)).toEqual(["b", "c"]);
    cluster.settle();
    expect(cluster.peer("c").appliedIndex).toBe(cluster.core("a").status().commit);
    cluster.propose("a", "after");
    expect(recipients(cluster)).toEqual(["b"]);
  });

  test("sends deferred entries to a follower that reads", () => {
    const cluster = settledCluster();
    cluster.propose("a", "x");
    cluster.settle();
    cluster.core("c").readIndex(9);
    cluster.settle();
    expect(cluster.peer("c").reads).toMatchObject([{ readId: 9 }]);
    expect(cluster.peer("c").applied).toContain("x");
  });

  test("transfers leadership to a peer with deferred entries after it has everything", () => {
    const cluster = settledCluster();
    cluster.propose("a", "x");
    cluster.settle();
    cluster.core("a").transferLeadership("c");
    cluster.settle();
    expect(cluster.leader()).toBe("c");
    expect(cluster.peer("c").applied).toContain("x");
  });

  test(`no peer lacks more than ${DEFERRED_LAG_MAX} entries`, () => {
    const cluster = settledCluster(ABC, {
      deferEntriesMax: 2,
      electionTicks: 50,
      heartbeatTicks: 40,
    });
    for (let n = 0; n <= DEFERRED_LAG_MAX; n += 1) {
      cluster.propose("a", `v${n}`);
      cluster.settle();
    }
    const [a = 0, , c = 0] = lengths(cluster);
    expect(a - c).toBeLessThanOrEqual(DEFERRED_LAG_MAX);
    expect(cluster.peer("c").applied.length).toBeGreaterThan(0);
  });
});

describe("a lost leader", () => {
  test("is replaced immediately by the peer that has the entries, even if another peer's ID sorts first", () => {
    const cluster = settledCluster();
    cluster.propose("a", "1");
    cluster.settle();
    cluster.tick(1);
    // c answers first from now on, so entries are deferred for b.
    cluster.isolate("b");
    cluster.propose("a", "2");
    cluster.settle();
    cluster.core("a").sendDeferred();
    cluster.settle();
    cluster.heal();
    cluster.tick(2);
    cluster.propose("a", "3");
    cluster.settle();
    expect(cluster.peer("b").disk.state.entries.at(-1)?.index).toBeLessThan(
      cluster.core("c").status().lastIndex,
    );
    cluster.crash("a");
    cluster.core("b").peerUnreachable("a");
    cluster.core("c").peerUnreachable("a");
    cluster.settle();
    expect(cluster.leader()).toBe("c");
  });
});
