import { expect, test } from "vitest";
import { createClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { testDescription, testNode } from "../../../manager/testing/rows.ts";
import { currentLevel } from "../../../model/feature-level.ts";
import type { Node, NodeDescription } from "../../../model/node.ts";
import { insertRow } from "../../../store/actions.ts";
import type { UserSpec } from "../../access/model/user.ts";
import {
  chooseBuilder,
  findArchitecture,
  hasOtherBuilder,
  planHolders,
  requireUpgradedManagers,
} from "./nodes.ts";

type Settings = Partial<NodeDescription> & { readonly node?: Partial<Node> };

const deployer: UserSpec = {
  name: "ci",
  role: "deployer",
  stacks: ["shop"],
  shares: [],
  ports: [],
  grants: [],
};
const target = { name: "shop_web", platform: null, constraints: [] };
const request = { cacheScope: "shop", user: null, architecture: "amd64", lostNodes: [] };
const large = { resources: { nanoCpus: 1e9, memoryBytes: 64e9 } };

/** A node whose name starts with `m` is a manager. */
function createView(nodes: Readonly<Record<string, Settings>>) {
  const { proposer, store } = createClusterFixture([]);
  for (const [id, { node, ...settings }] of Object.entries(nodes)) {
    const description = testDescription({ hostname: id, featureLevel: currentLevel, ...settings });
    const manager =
      id.startsWith("m") && ({ role: "manager", manager: { raftId: id, address: id } } as const);
    proposer.commit([insertRow("nodes", testNode(id, { description, ...manager, ...node }))]);
  }
  return store.view();
}

test("nodes with different architectures are refused, and both pieces of advice help", () => {
  const view = createView({ m1: {}, w1: { architecture: "aarch64" } });
  expect(() => findArchitecture(view, null, target)).toThrow(
    /"platform: linux\/amd64".* node\.platform\.arch==x86_64$/,
  );
  expect(findArchitecture(view, null, { ...target, platform: "linux/amd64" })).toBe("amd64");
  const constraints = ["node.platform.arch==x86_64"];
  expect(findArchitecture(view, null, { ...target, constraints })).toBe("amd64");
  expect(findArchitecture(view, deployer, target)).toBe("arm64");
});

test.each<[string, Settings]>([
  ["architecture amd64", { architecture: "aarch64" }],
  ["upgrade one", { featureLevel: 15 }],
  ["healthy", { node: { state: "down" } }],
  ["healthy", { conditions: [{ kind: "disk-full", effect: "block", message: "" }] }],
  ["healthy", { node: { spec: { name: "", labels: {}, role: "worker", availability: "pause" } } }],
])("an unsuitable node does not build: %s", (reason, settings) => {
  const view = createView({ m1: {}, w1: { ...large, ...settings } });
  expect(chooseBuilder(view, request).id).toBe("m1");
  expect(() => chooseBuilder(view, { ...request, user: deployer })).toThrow(
    new RegExp(`^no worker .*${reason}`),
  );
});

test.each<Settings>([{}, { userNamespaces: { problem: "Linux is too old", mapsTmpfs: false } }])(
  "a node without user namespaces is the last choice, or none if they are required: %j",
  (settings) => {
    const choose = (nodes: Record<string, Settings>, isRequired: boolean) =>
      chooseBuilder(createView(nodes), { ...request, userNamespace: { stack: "shop", isRequired } })
        .id;
    const w1 = { ...large, ...settings };
    const w2 = { userNamespaces: { problem: null, mapsTmpfs: false } };
    expect([choose({ w1, w2 }, false), choose({ w1, w2 }, true)]).toEqual(["w2", "w2"]);
    expect(choose({ w1 }, false)).toBe("w1");
    expect(() => choose({ w1 }, true)).toThrow("the builds of stack shop require");
  },
);

test("a stack keeps its node while another one leaves, and moves on when it is lost", () => {
  const names = ["w1", "w2", "w3", "w4"];
  const viewOf = (ids: readonly string[]) =>
    createView(Object.fromEntries(ids.map((id) => [id, {}])));
  const { id } = chooseBuilder(viewOf(names), request);
  const other = chooseBuilder(viewOf(names), { ...request, lostNodes: [id] }).id;
  expect(other).not.toBe(id);
  expect(chooseBuilder(viewOf(names.filter((name) => name !== other)), request).id).toBe(id);
  expect(chooseBuilder(createView({ w1: {}, w2: large, w3: {} }), request).id).toBe("w2");
});

test.each<[Record<string, Settings>, string]>([
  [{ m1: {} }, "m1"],
  [{ m1: {}, w1: {}, w2: {} }, "m1 w2"],
  [{ m1: {}, w1: {}, w2: { featureLevel: 15 } }, "m1 w1"],
  [{ m1: {}, m2: { node: { state: "down" } }, m3: {}, w2: {} }, "m3 m1"],
])("the holders of an image are managers first: %#", (nodes, expected) => {
  const { candidates, count } = planHolders(createView(nodes), ["w2", "m2", "m3"]);
  expect(candidates.slice(0, count).map(({ id }) => id)).toEqual(expected.split(" "));
});

test("an older manager is named", () => {
  const view = createView({ m1: {}, m2: { featureLevel: 15 }, w1: { featureLevel: 15 } });
  expect(() => requireUpgradedManagers(view)).toThrow(/upgrade m2$/);
});

test("a node with a low disk builds only if no other can", () => {
  const w1: Settings = {
    ...large,
    conditions: [{ kind: "disk-low", effect: "warn", message: "" }],
  };
  const view = createView({ m1: {}, w1 });
  const chosen = chooseBuilder(view, request);
  expect([chosen.id, hasOtherBuilder(view, request, chosen)]).toEqual(["m1", true]);
  const onWorkers = { ...request, user: deployer };
  const only = chooseBuilder(view, onWorkers);
  expect([only.id, hasOtherBuilder(view, onWorkers, only)]).toEqual(["w1", false]);
});
