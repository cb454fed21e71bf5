/**
 * Checks that membership changes never leave a cluster with two leaders or none. The tests drive
 * small clusters step by step.
 */
import { describe, expect, test } from "vitest";
import { EMPTY_STATE } from "./bootstrap.ts";
import { RAFT_DEFAULTS } from "./limits.ts";
import {
  ABC,
  drain,
  electManually,
  savedStateWithLog,
  singleChange,
  standaloneCore,
} from "./testing/by-hand.ts";
import { Cluster } from "./testing/cluster.ts";
import type { MembershipChange } from "./types.ts";

const TICKS = RAFT_DEFAULTS.electionTicks;

describe("membership", () => {
  test("a learner receives the log but counts toward the quorum only after its promotion", () => {
    const cluster = Cluster.of(["a", "b"]);
    cluster.add("c", EMPTY_STATE);
    cluster.elect("a");
    cluster.core("a").proposeMembership(singleChange("add-learner", "c"));
    cluster.tick(2);
    cluster.propose("a", "x");
    cluster.settle();
    expect(cluster.peer("c").applied).toEqual(["x"]);
    cluster.isolate("b");
    const stuck = cluster.core("a").status().commit;
    cluster.propose("a", "y");
    cluster.settle();
    expect(cluster.core("a").status().commit).toBe(stuck);
    cluster.heal();
    cluster.tick(2);
    cluster.core("a").proposeMembership(singleChange("add-voter", "c"));
    cluster.tick(2);
    cluster.isolate("b");
    cluster.propose("a", "z");
    cluster.settle();
    expect(cluster.peer("c").applied).toEqual(["x", "y", "z"]);
  });

  test("several changes at once enter a joint configuration and leave it automatically", () => {
    const cluster = Cluster.of(ABC);
    for (const id of ["d", "e"]) cluster.add(id, EMPTY_STATE);
    cluster.elect("a");
    const changes = [
      singleChange("add-voter", "d"),
      singleChange("add-voter", "e"),
      singleChange("remove", "b"),
      singleChange("add-learner", "c"),
    ];
    const seen: string[] = [];
    cluster.core("a").proposeMembership({
      changes: changes.flatMap((change) => change.changes),
      transition: "auto",
    });
    for (let i = 0; i < 60; i += 1) {
      for (const id of ["a", "b", "c", "d", "e"]) cluster.processReady(id);
      for (let n = cluster.network.length; n > 0; n -= 1) cluster.deliver();
      const { voters, outgoing, learners } = cluster.core("a").status().membership;
      const now = `${voters.join("")}|${outgoing.join("")}|${learners.join("")}`;
      if (seen.at(-1) !== now) seen.push(now);
    }
    expect(seen).toEqual(["abc||", "ade|abc|", "ade||c"]);
  });

  test("an explicit joint configuration remains until it is left, and requires both majorities", () => {
    const cluster = Cluster.of(["a"]);
    cluster.add("b", EMPTY_STATE);
    cluster.elect("a");
    cluster
      .core("a")
      .proposeMembership({ ...singleChange("add-voter", "b"), transition: "joint-explicit" });
    cluster.tick(5);
    expect(cluster.core("a").status().membership).toMatchObject({
      voters: ["a", "b"],
      outgoing: ["a"],
    });
    cluster.isolate("b");
    const { commit } = cluster.core("a").status();
    cluster.propose("a", "x");
    cluster.settle();
    expect(cluster.core("a").status().commit).toBe(commit);
    cluster.heal();
    cluster.tick(1);
    cluster.core("a").proposeMembership({ changes: [], transition: "auto" });
    cluster.tick(1);
    expect(cluster.core("a").status().membership).toMatchObject({
      voters: ["a", "b"],
      outgoing: [],
    });
  });

  test("a rejected change reports the reason", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    const core = cluster.core("a");
    const reason = (change: MembershipChange): string | null => {
      const result = core.proposeMembership(change);
      return result.ok ? null : result.reason;
    };
    expect(reason({ changes: [], transition: "auto" })).toBe("invalid");
    expect(reason({ changes: ABC.map((id) => ({ kind: "remove", id })), transition: "auto" })).toBe(
      "invalid",
    );
    expect(reason(singleChange("add-voter", ""))).toBe("invalid");
    expect(reason(singleChange("remove", "c"))).toBeNull();
    expect(reason(singleChange("remove", "b"))).toBe("membership-pending");
    cluster.settle();
    expect(reason(singleChange("remove", "b"))).toBeNull();
  });

  test("no change is accepted before the leader committed in its term", () => {
    const core = standaloneCore("a", savedStateWithLog([]));
    electManually(core);
    const refused = { ok: false, reason: "membership-pending", leader: "a" };
    expect(core.proposeMembership(singleChange("remove", "c"))).toEqual(refused);
  });

  test("an invalid forwarded change becomes an empty entry", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.core("b").proposeMembership(singleChange("remove", "c"));
    cluster.core("b").proposeMembership(singleChange("remove", "b"));
    cluster.tick(2);
    expect(cluster.core("a").status().membership.voters).toEqual(["a", "b"]);
    expect(cluster.peer("a").disk.state.entries.at(-1)?.kind).toBe("empty");
  });

  test("a leader that removed itself steps down, and the others continue without it", () => {
    const cluster = Cluster.of(ABC);
    cluster.elect("a");
    cluster.core("a").proposeMembership(singleChange("remove", "a"));
    cluster.settle();
    expect(cluster.core("a").status()).toMatchObject({ role: "follower", leader: null });
    cluster.tick(4 * TICKS);
    expect(["b", "c"]).toContain(cluster.leader());
    cluster.core("a").campaign();
    cluster.tick(2 * TICKS);
    expect(cluster.core("a").status().role).toBe("follower");
    expect(cluster.propose("a", "x")).toEqual({ ok: false, reason: "removed", leader: null });
    expect(cluster.core("b").status().membership.voters).toEqual(["b", "c"]);
  });

  test("a voter that missed the leader's removal learns of it from the old leader's vote rejection", () => {
    const cluster = Cluster.of(["a", "b"]);
    cluster.elect("a");
    cluster.core("a").proposeMembership(singleChange("remove", "a"));
    cluster.processReady("a");
    cluster.propose("a", "never committed");
    cluster.deliver();
    cluster.processReady("b");
    cluster.deliver();
    // Drop every message that peer a sends after it learns of the commit.
    while (cluster.core("a").hasReady()) cluster.processReady("a");
    cluster.network = [];
    expect(cluster.core("a").status().role).toBe("follower");
    expect(cluster.propose("a", "x")).toEqual({ ok: false, reason: "removed", leader: null });
    expect(cluster.core("b").status().membership.voters).toEqual(["a", "b"]);
    cluster.tick(8 * TICKS);
    expect(cluster.leader()).toBe("b");
    expect(cluster.core("b").status().membership.voters).toEqual(["b"]);
  });

  test("a learner answers vote requests, because it may have been promoted without knowing", () => {
    const core = standaloneCore("c", EMPTY_STATE);
    core.step({
      kind: "vote",
      from: "a",
      to: "c",
      term: 3,
      lastIndex: 5,
      lastTerm: 2,
      transfer: false,
    });
    expect(drain(core)).toMatchObject([{ kind: "vote-reply", granted: true, term: 3 }]);
  });
});
