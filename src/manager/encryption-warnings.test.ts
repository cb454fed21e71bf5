import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import type { NodeDescription } from "../model/node.ts";
import { aDescription, aNetwork, aNode, aTask } from "../model/testing/rows.ts";
import { insertRow } from "../store/actions.ts";
import { createStore } from "../store/store.ts";
import { encryptionWarnings } from "./encryption-warnings.ts";
import { createTestClock } from "./testing/clock.ts";
import { createTestProposer } from "./testing/proposer.ts";

const behindNat = { externalDataPath: true, encryptionProblem: "it is behind NAT" } as const;
const warning = expect.stringMatching(/node a cannot reach .* network vault: it is behind NAT/);

test.each<[string, Partial<NodeDescription>, Record<string, string>, unknown[]]>([
  ["an encrypted network behind NAT", behindNat, { encrypted: "" }, [warning]],
  ["a plain network behind NAT", behindNat, {}, []],
  ["a single node behind NAT", { ...behindNat, encryptionProblem: null }, { encrypted: "" }, []],
])("the warnings for a task on %s", (_, description, driverOptions, expected) => {
  const store = createStore(controlFeatures);
  const spec = { ...aNetwork("vault").spec, driverOptions };
  const attachments = [
    { networkId: "vault", address: "10.0.1.2", prefixLength: 24, mac: "", aliases: [] },
  ];
  createTestProposer(store, createTestClock()).commit([
    insertRow(
      "nodes",
      aNode("a", { description: aDescription({ hostname: "a", ...description }) }),
    ),
    insertRow("networks", aNetwork("vault", { spec })),
    insertRow("tasks", aTask("task", { nodeId: "a", attachments })),
  ]);
  expect(encryptionWarnings(store.view())).toEqual(expected);
});
