/**
 * Checks that a node's role follows its spec, regardless of the node's state and of what an earlier
 * release wrote.
 */
import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import type { Node } from "../model/node.ts";
import { aDescription, aNode, instant } from "../model/testing/rows.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import type { ActionGroup } from "../store/types.ts";
import { createRolesController } from "./roles.ts";
import { createTestRandom } from "./testing/random.ts";

const record = { raftId: "r1", address: "192.0.2.1:2377" };
const description = aDescription({ certificate: { trustRoot: "", issuerKey: "", key: "k" } });

function settled(wanted: Node["role"], row: Partial<Node>): Node | undefined {
  const store = createStore(controlFeatures);
  const apply = (groups: readonly ActionGroup[]) =>
    store.apply(store.view().index + 1, { proposalId: "p", at: instant(0), groups });
  const spec = { name: "", labels: {}, role: wanted, availability: "active" } as const;
  apply([[insertRow("nodes", aNode("n", { spec, description, state: "down", ...row }))]]);
  const controller = createRolesController(() => new Set());
  for (let pass = 0; pass < 3; pass++) {
    apply(controller.reconcile("n", store.view(), instant(0), createTestRandom()).groups);
  }
  return store.view().table("nodes").get("n");
}

test.each<[string, Node["role"], Partial<Node>, object]>([
  ["promoted", "manager", { role: "worker", manager: null }, { manager: {} }],
  ["demoted", "worker", { role: "manager", manager: record }, { manager: null, demotedKey: "k" }],
  ["promoted by an earlier release", "manager", { role: "worker", manager: record }, {}],
  ["demoted by an earlier release", "worker", { role: "manager", manager: null }, {}],
])("a node that is down and was %s has the role %s", (_, role, row, expected) => {
  expect(settled(role, row)).toMatchObject({ role, ...expected });
});
