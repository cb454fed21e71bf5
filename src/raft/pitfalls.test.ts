/** Regression tests for bugs that were reported in other Raft implementations. */
import { describe, expect, test } from "vitest";
import { createRaft } from "./core.ts";
import { RAFT_DEFAULTS, SNAPSHOT_WAIT_ELECTIONS_MAX } from "./limits.ts";
import {
  ABC,
  drain,
  electManually,
  savedStateWithLog,
  singleChange,
  standaloneCore,
} from "./testing/by-hand.ts";
import { Cluster, initialSavedState } from "./testing/cluster.ts";
import { seededRandom } from "./testing/seeded-random.ts";
import type { Message, Snapshot } from "./types.ts";

const TICKS = RAFT_DEFAULTS.electionTicks;

function snapshotAt(index: number, term: number): Snapshot {
  const { snapshot } = initialSavedState(ABC);
  if (snapshot === null) throw new Error("a started peer has a snapshot");
  return { ...snapshot, index, term };
}

describe("persistence", () => {
  test("term and vote are in one save, and the reply waits for it (hashicorp/raft #661, PySyncObj #201)", () => {
    const core = standaloneCore("a", initialSavedState(ABC));
    const ask = {
      from: "b",
      to: "a",
      term: 7,
      lastIndex: 9,
      lastTerm: 9,
      transfer: false,
    } as const;
    core.step({ kind: "vote", ...ask });
    const ready = core.ready();
    expect(ready.hardState).toEqual({ term: 7, vote: "b", commit: 1 });
    expect(ready).toMatchObject({ mustSync: true, messages: [] });
    expect(ready.messagesAfterAppend).toMatchObject([{ kind: "vote-reply", granted: true }]);
  });

  test("a single manager commits nothing before its disk has it (etcd #14370)", () => {
    const cluster = Cluster.of(["a"], 1, { asyncStorageWrites: true });
    cluster.elect("a");
    const { commit } = cluster.core("a").status();
    cluster.propose("a", "x");
    cluster.processReady("a");
    expect(cluster.core("a").status().commit).toBe(commit);
    cluster.crash("a");
    cluster.restart("a");
    cluster.elect("a");
    expect(cluster.peer("a").applied, "never acknowledged, so it may be gone").toEqual([]);
  });
});

describe("disruption", () => {
  test("a leader that can send but not receive steps down: check-quorum", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    for (const id of ["b", "c"]) cluster.cutLinks.add(`${id}>a`);
    cluster.tick(2 * TICKS + 1);
    expect(cluster.core("a").status().role).not.toBe("leader");
    cluster.tick(6 * TICKS);
    expect(["b", "c"]).toContain(cluster.leader());
  });

  test("a peer with a higher term is not stuck, because rejecting a heartbeat informs the leader (etcd #8498, canonical/raft #279)", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.crash("c");
    const { hardState } = cluster.peer("c").disk.state;
    cluster.peer("c").disk.save({
      hardState: { ...hardState, term: hardState.term + 9, vote: null },
      entries: [],
      snapshot: null,
    });
    cluster.restart("c");
    cluster.tick(6 * TICKS);
    const leader = cluster.leader() ?? "";
    cluster.propose(leader, "together again");
    cluster.settle();
    expect(cluster.peer("c").applied.at(-1)).toBe("together again");
  });

  test("a peer that does not know it was removed does not disrupt the cluster", () => {
    const cluster = Cluster.of(["a", "b", "c", "d"]);
    cluster.elect("a");
    cluster.isolate("d");
    cluster.core("a").proposeMembership(singleChange("remove", "d"));
    cluster.tick(2);
    cluster.heal();
    const { term } = cluster.core("a").status();
    cluster.tick(10 * TICKS);
    expect(cluster.core("a").status()).toMatchObject({ role: "leader", term });
  });

  test("replies from a removed peer do not raise the term", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.core("a").proposeMembership(singleChange("remove", "c"));
    cluster.settle();
    const before = cluster.core("a").status();
    const reply = { index: 2, rejected: false, hintIndex: 0, hintTerm: 0 };
    cluster.core("a").step({ kind: "append-reply", from: "c", to: "a", term: 99, ...reply });
    expect(cluster.core("a").status()).toEqual(before);
  });

  test("a membership change affects elections only once it is applied", () => {
    const core = standaloneCore("a", savedStateWithLog([2]));
    electManually(core);
    drain(core);
    const { term } = core.status();
    const ack = { rejected: false, hintIndex: 0, hintTerm: 0 } as const;
    core.step({ kind: "append-reply", from: "b", to: "a", term, index: 3, ...ack });
    drain(core);
    core.proposeMembership(singleChange("remove", "c"));
    drain(core);
    expect(core.status().membership.voters).toEqual(ABC);
    core.step({ kind: "append-reply", from: "b", to: "a", term, index: 4, ...ack });
    drain(core);
    expect(core.status().membership.voters).toEqual(["a", "b"]);
  });
});

describe("snapshots", () => {
  function behind(): Cluster {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.isolate("c");
    for (let i = 0; i < 10; i += 1) {
      cluster.propose("a", `v${i}`);
      cluster.settle();
    }
    for (const id of ["a", "b"]) cluster.compact(id, cluster.core(id).status().applied + 1);
    return cluster;
  }

  test("a follower receives a snapshot when all peers have compacted the entries it needs (camunda #4451)", () => {
    const cluster = behind();
    cluster.heal();
    cluster.tick(3);
    expect(cluster.peer("c").applied).toEqual(cluster.peer("a").applied);
  });

  test("a second snapshot replaces the first, even while the first is being saved (etcd #18055)", () => {
    for (const asyncStorageWrites of [false, true]) {
      const config = { ...RAFT_DEFAULTS, asyncStorageWrites, id: "a", random: seededRandom(1) };
      const core = createRaft(config, initialSavedState(ABC));
      const from = { from: "b", to: "a", term: 2 } as const;
      core.step({ kind: "snapshot", ...from, snapshot: snapshotAt(5, 2) });
      const first = core.ready();
      core.step({ kind: "snapshot", ...from, snapshot: snapshotAt(9, 2) });
      if (first.save !== null && asyncStorageWrites) core.storageAcked(first.save);
      else core.advance();
      expect(core.status().applied, "the first is not what counts any more").toBeLessThan(9);
      const second = core.ready();
      expect(second.snapshot?.index).toBe(9);
      if (second.save !== null && asyncStorageWrites) core.storageAcked(second.save);
      else core.advance();
      expect(core.status()).toMatchObject({ applied: 9, commit: 9, lastIndex: 9 });
    }
  });

  test("a snapshot that is silently lost causes no livelock while the follower answers heartbeats", () => {
    const cluster = behind();
    cluster.heal();
    let lost = 0;
    for (let i = 0; i < (SNAPSHOT_WAIT_ELECTIONS_MAX + 4) * TICKS; i += 1) {
      cluster.core("a").tick();
      for (const id of ABC) cluster.processReady(id);
      if (lost === 0 && cluster.network.some((m) => m.kind === "snapshot")) {
        cluster.network = cluster.network.filter((m) => m.kind !== "snapshot");
        lost += 1;
      }
      while (cluster.network.length > 0) cluster.deliver();
    }
    cluster.tick(2);
    expect(lost).toBe(1);
    expect(cluster.peer("c").applied).toEqual(cluster.peer("a").applied);
  });

  test("a follower recovers if the leader compacts while a snapshot is in flight (camunda #13724)", () => {
    const cluster = behind();
    cluster.heal();
    const core = cluster.core("a");
    const onTheWay = (): boolean => cluster.network.some((m) => m.kind === "snapshot");
    for (let i = 0; i < 30 && !onTheWay(); i += 1) {
      core.tick();
      for (const id of ABC) cluster.processReady(id);
      while (cluster.network.length > 0 && !onTheWay()) cluster.deliver();
    }
    cluster.network = cluster.network.filter((m) => m.kind === "snapshot");
    expect(core.status().progress[2]?.state).toBe("snapshot");
    cluster.isolate("c");
    cluster.propose("a", "more");
    const under = cluster.network;
    cluster.network = [];
    cluster.settle();
    cluster.compact("a", core.status().applied + 1);
    cluster.heal();
    cluster.network = under;
    cluster.tick(4);
    expect(cluster.peer("c").applied).toEqual(cluster.peer("a").applied);
  });
});

describe("stale and duplicate messages", () => {
  test("a message from an earlier term only causes its sender to learn the current term", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.core("a").transferLeadership("b");
    cluster.settle();
    const before = cluster.core("c").status();
    const old = { from: "a", to: "c", term: before.term - 1 } as const;
    const messages: Message[] = [
      { kind: "append", ...old, prevIndex: 1, prevTerm: 1, entries: [], commit: 9 },
      { kind: "heartbeat", ...old, commit: 9, readId: null },
      { kind: "snapshot", ...old, snapshot: snapshotAt(50, 1) },
      { kind: "timeout-now", ...old },
      { kind: "vote-reply", ...old, granted: true },
    ];
    for (const message of messages) cluster.core("c").step(message);
    expect(cluster.core("c").status()).toEqual(before);
  });

  test("a duplicate vote counts once", () => {
    const core = standaloneCore("a", initialSavedState(["a", "b", "c", "d", "e"]));
    core.campaign();
    drain(core);
    for (let i = 0; i < 5; i += 1) {
      core.step({ kind: "prevote-reply", from: "b", to: "a", term: 2, granted: true });
    }
    drain(core);
    expect(core.status().role).toBe("precandidate");
  });

  test("a stale append rejection does not move a peer's progress back", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    for (let i = 0; i < 5; i += 1) cluster.propose("a", `v${i}`);
    cluster.settle();
    const before = cluster.core("a").status();
    const refusal = { index: 1, rejected: true, hintIndex: 0, hintTerm: 0 } as const;
    cluster
      .core("a")
      .step({ kind: "append-reply", from: "b", to: "a", term: before.term, ...refusal });
    expect(cluster.core("a").status()).toEqual(before);
  });
});

describe("a granted vote that arrives after the candidate has crashed", () => {
  /**
   * Peer a requests votes with an entry that it then loses in a crash. Peer c's vote for the longer
   * log arrives after the restart.
   */
  function lateGrant(requestVotesBeforeSave: boolean): string | null {
    const options = { asyncStorageWrites: true, preVote: false, checkQuorum: false };
    const cluster = Cluster.of(ABC, 1, {
      ...options,
      requestVotesBeforeSave,
    });
    cluster.elect("b");
    cluster.propose("b", "committed by b and c");
    cluster.processReady("b");
    // Peer a has the entry only in memory, while b and c commit it.
    for (const m of cluster.network.filter(({ to }) => to === "a")) cluster.core("a").step(m);
    cluster.network = cluster.network.filter(({ to }) => to !== "a");
    cluster.processReady("a");
    cluster.cutLinks.add("b>a");
    for (const id of ["b", "c"]) cluster.finishSave(id);
    for (let i = 0; i < 4; i += 1) {
      while (cluster.network.length > 0) cluster.deliver();
      for (const id of ["b", "c"]) {
        cluster.processReady(id);
        cluster.finishSave(id);
        cluster.finishApply(id);
      }
    }
    expect(cluster.peer("c").applied).toEqual(["committed by b and c"]);
    cluster.core("a").campaign();
    cluster.processReady("a");
    while (cluster.network.length > 0) cluster.deliver();
    cluster.processReady("c");
    cluster.finishSave("c");
    const grants = cluster.network.filter(({ kind, to }) => kind === "vote-reply" && to === "a");
    cluster.network = [];
    cluster.crash("a");
    cluster.restart("a");
    cluster.core("a").campaign();
    cluster.processReady("a");
    cluster.finishSave("a");
    for (const grant of grants) cluster.core("a").step(grant);
    try {
      cluster.processReady("a");
      expect(cluster.core("a").status().role).toBe("candidate");
      return null;
    } catch (error) {
      return String(error);
    }
  }

  test("cannot elect the candidate, because vote requests wait for its disk", () => {
    expect(lateGrant(false)).toBeNull();
  });

  test("would elect a leader that lacks a committed entry if requests did not wait", () => {
    expect(lateGrant(true)).toContain("has committed entry");
  });
});

describe("bounds", () => {
  test("a leader that was removed during a transfer accepts no proposal", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.isolate("c");
    cluster.core("a").proposeMembership(singleChange("remove", "c"));
    cluster.settle();
    cluster.core("a").transferLeadership("c");
    expect(cluster.core("a").status().transferee, "who is no voter gets nothing").toBeNull();
    expect(cluster.propose("a", "x").ok).toBe(true);
  });

  test("a partitioned leader never exceeds its limit of uncommitted bytes", () => {
    const cluster = Cluster.of(ABC, 1, { uncommittedBytesMax: 1_000, checkQuorum: false });
    cluster.elect("a");
    cluster.isolate("a");
    let taken = 0;
    for (let i = 0; i < 500; i += 1) {
      if (cluster.propose("a", "x".repeat(100)).ok) taken += 1;
      cluster.tick(1, ["a"]);
    }
    expect(taken).toBe(10);
  });
});
