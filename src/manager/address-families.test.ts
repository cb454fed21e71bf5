import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import { currentLevel } from "../model/feature-level.ts";
import type { Node } from "../model/node.ts";
import { aCluster, aDescription, aNode, instant } from "../model/testing/rows.ts";
import type { RaftStatus } from "../raft/types.ts";
import { createStore } from "../store/store.ts";
import type { Action } from "../store/types.ts";
import { dataPathWarnings } from "./address-families.ts";
import { updateNode } from "./control/nodes.ts";

const worker = aNode("worker", {
  clusterAddress: "[fd00::5]:2377",
  description: aDescription({
    hostname: "worker",
    dataPathAddress: "fd00::5",
    featureLevel: currentLevel,
  }),
});
const managerSpec = { ...worker.spec, role: "manager" } as const;

function viewWith(description: Node["description"]) {
  const store = createStore(controlFeatures);
  const nodes = [worker, aNode("manager", { spec: managerSpec, description })];
  const group: Action[] = [
    { table: "clusters", kind: "put", row: aCluster(), expect: null },
    ...nodes.map((row): Action => ({ table: "nodes", kind: "put", row, expect: null })),
  ];
  store.apply(1, { proposalId: "p", at: instant(0), groups: [group] });
  return store.view();
}

test("a node with only IPv6 is promoted only if every manager listens on IPv6", () => {
  const promote = (fields: Parameters<typeof aDescription>[0]) => () =>
    updateNode(viewWith(aDescription(fields)), "worker", 1, managerSpec, {} as RaftStatus);
  expect(promote({})).toThrow("it listens only on IPv6, and manager host only on IPv4");
  expect(promote({ otherAddresses: ["fd00::1"] })).toThrow("cannot become a manager");
  expect(promote({ otherAddresses: ["fd00::1"], otherAddressesPort: 2377 })).not.toThrow();
});

test("an IPv6 data path without the mesh causes a warning", () => {
  expect(dataPathWarnings(viewWith(aDescription()))).toEqual([
    expect.stringContaining("Node worker has an IPv6 data path address"),
  ]);
});
