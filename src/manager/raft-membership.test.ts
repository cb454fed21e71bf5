// Checks that the Raft membership converges to the node rows one safe step at a time.
import { describe, expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import type { RaftStatus } from "../raft/types.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { chooseSuccessor, nextMembershipStep } from "./raft-membership.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";
import { testNode } from "./testing/rows.ts";

type Progress = RaftStatus["progress"][number];
const peer = (id: string, changed: Partial<Progress> = {}): Progress => ({
  id,
  state: "replicate",
  match: 60,
  next: 61,
  active: true,
  learner: false,
  paused: false,
  pendingSnapshot: 0,
  inflight: 0,
  inflightFull: false,
  silent: false,
  ...changed,
});
function statusOf(progress: readonly Progress[]): RaftStatus {
  return {
    id: "a",
    role: "leader",
    term: 2,
    leader: "a",
    commit: 60,
    applied: 60,
    lastIndex: 60,
    firstIndex: 1,
    membership: {
      voters: progress.filter(({ learner }) => !learner).map(({ id }) => id),
      outgoing: [],
      learners: progress.filter(({ learner }) => learner).map(({ id }) => id),
      learnersNext: [],
      autoLeave: false,
    },
    transferee: null,
    progress,
  };
}
/** Creates a view in which these peers should be managers. */
function viewWithManagers(...wanted: readonly string[]) {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  for (const id of wanted) {
    const spec = { name: "", labels: {}, role: "manager", availability: "active" } as const;
    const manager = { raftId: id, address: "192.0.2.1:2377" };
    proposer.commit([insertRow("nodes", testNode(`node-${id}`, { spec, manager }))]);
  }
  return store.view();
}
const step = (wanted: readonly string[], progress: readonly Progress[]) =>
  nextMembershipStep(viewWithManagers(...wanted), statusOf(progress));
const change = (kind: string, id: string) => ({
  kind: "change",
  change: { changes: [{ kind, id }], transition: "auto" },
});

describe("nextMembershipStep", () => {
  test("adds a new manager as a learner", () => {
    expect(step(["a", "b"], [peer("a")])).toEqual(change("add-learner", "b"));
  });

  test.each<[string, Partial<Progress>, boolean]>([
    ["that has answered and is close", {}, true],
    ["that never answered, however short the log", { state: "probe", match: 0, next: 1 }, false],
    ["that was found but is not followed yet", { state: "probe", match: 60 }, false],
    ["that gets a snapshot", { state: "snapshot", match: 0 }, false],
    ["that was not heard of for an election timeout", { active: false }, false],
  ])("a learner %s", (_what, changed, becomesVoter) => {
    const learner = peer("b", { learner: true, ...changed });
    expect(step(["a", "b"], [peer("a"), learner])).toEqual(
      becomesVoter ? change("add-voter", "b") : { kind: "none" },
    );
  });

  test("removes a demoted voter only if the remaining voters have a quorum", () => {
    const others = [peer("a"), peer("b"), peer("c")];
    expect(step(["a", "b"], others)).toEqual(change("remove", "c"));
    const lonely = [peer("a"), peer("b", { active: false }), peer("c")];
    expect(step(["a", "b"], lonely)).toEqual({ kind: "none" });
  });

  test("a demoted leader transfers leadership first", () => {
    expect(step(["b"], [peer("a"), peer("b")])).toEqual({ kind: "transfer", to: "b" });
  });
});

test.each<[string, readonly Progress[], string | null]>([
  ["the most current voter", [peer("b", { match: 50 }), peer("c")], "c"],
  ["no silent voter", [peer("b", { match: 50 }), peer("c", { active: false })], "b"],
  ["no learner", [peer("b", { learner: true })], null],
  ["no manager that is being demoted", [peer("d")], null],
])("the successor of a leader that shuts down is %s", (_, others, successor) => {
  expect(chooseSuccessor(viewWithManagers("a", "b", "c"), statusOf([peer("a"), ...others]))).toBe(
    successor,
  );
});
