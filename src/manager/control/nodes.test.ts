/** Checks that every manager rejects a demotion that would cause a loss of quorum. */
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { Node } from "../../model/node.ts";
import { aNode, instant } from "../../model/testing/rows.ts";
import type { RaftStatus } from "../../raft/types.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { updateNode } from "./nodes.ts";

const manager = (name: string, state: Node["state"]): Node =>
  aNode(name, {
    spec: { name: "", labels: {}, role: "manager", availability: "active" },
    role: "manager",
    manager: { raftId: name, address: `${name}:2377` },
    state,
  });
const status = (role: RaftStatus["role"], up: readonly string[]): RaftStatus => ({
  id: "m1",
  role,
  term: 1,
  leader: "m1",
  commit: 1,
  applied: 1,
  lastIndex: 1,
  firstIndex: 1,
  membership: {
    voters: ["m1", "m2", "m3"],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  },
  transferee: null,
  progress:
    role !== "leader"
      ? []
      : ["m1", "m2", "m3"].map((id) => ({
          id,
          state: "replicate",
          match: 1,
          next: 2,
          active: up.includes(id),
          learner: false,
          paused: false,
          pendingSnapshot: 0,
          inflight: 0,
          inflightFull: false,
          silent: false,
        })),
});

test.each([
  ["leader", "ready", true],
  ["follower", "ready", true],
  ["leader", "down", false],
  ["follower", "down", false],
] as const)(
  "a %s demotes one of three managers while the third is %s: %s",
  (role, third, isAllowed) => {
    const store = createStore(controlFeatures);
    const nodes = [manager("m1", "ready"), manager("m2", "ready"), manager("m3", third)];
    const groups = nodes.map((node) => [insertRow("nodes", node)]);
    store.apply(1, { proposalId: "p", at: instant(0), groups });
    const view = store.view();
    const node = view.table("nodes").get("m2");
    const raft = status(role, third === "ready" ? ["m1", "m2", "m3"] : ["m1", "m2"]);
    const demote = () =>
      updateNode(
        view,
        "m2",
        node?.meta.version ?? 0,
        { ...manager("m2", "ready").spec, role: "worker" },
        raft,
      );
    if (isAllowed) expect(demote().group).toHaveLength(2);
    else expect(demote).toThrow("this would result in a loss of quorum");
  },
);

test("if two managers are demoted concurrently, one remains a manager", () => {
  const store = createStore(controlFeatures);
  const nodes = [manager("m1", "ready"), manager("m2", "ready")];
  const inserts = nodes.map((node) => [insertRow("nodes", node)]);
  store.apply(1, { proposalId: "p", at: instant(0), groups: inserts });
  const groups = nodes.map(
    ({ id, spec }) =>
      updateNode(store.view(), id, 1, { ...spec, role: "worker" }, status("follower", [])).group,
  );
  const { results } = store.apply(2, { proposalId: "q", at: instant(0), groups });
  expect(results.map(({ ok }) => ok)).toEqual([true, false]);
});
