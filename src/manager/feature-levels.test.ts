import { expect, test } from "vitest";
import { aDescription, aNode, instant } from "../model/testing/rows.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { requireTables } from "./feature-levels.ts";

const certificate = { trustRoot: "a", issuerKey: "b", key: "c" };
const manager = { raftId: "1", address: "10.0.0.1:2377" };
const secret = insertRow("secrets", {
  id: "s",
  spec: { name: "s", labels: {}, data: "eA==", templating: null },
});

test.each([
  ["a manager of this release", { manager, description: aDescription({ certificate }) }, null],
  ["a worker of an earlier release", { manager: null, description: aDescription({}) }, null],
  ["a manager that has not come yet", { manager, description: null }, null],
  [
    "a manager of an earlier release",
    { manager, description: aDescription({ hostname: "old" }) },
    "manager old runs an earlier release that does not support secrets; upgrade it first",
  ],
])("beside %s a secret is written: %o, %s", (_, node, refusal) => {
  const store = createStore();
  const row = insertRow("nodes", aNode("n", node));
  store.apply(1, { proposalId: "p", at: instant(0), groups: [[row]] });
  const write = () => requireTables(store.view(), [[secret]]);
  if (refusal === null) expect(write).not.toThrow();
  else expect(write).toThrow(refusal);
  expect(() => requireTables(store.view(), [[row]])).not.toThrow();
});
