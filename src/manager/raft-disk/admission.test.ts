import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { present } from "../../lib/assert.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { testNode, testService, testServiceSpec, testTask } from "../testing/rows.ts";
import { admitsRequest, admitsUpkeep } from "./admission.ts";
import { writeModes } from "./policy.ts";

const specWith = (replicas: number) => testServiceSpec({ mode: { kind: "replicated", replicas } });
const store = createStore(controlFeatures);
const rows = [
  insertRow("services", testService("s", specWith(2))),
  insertRow("nodes", testNode("n")),
];
store.apply(1, { proposalId: "p", at: 0 as InstantMs, groups: [rows] });
const service = present(store.view().table("services").get("s"), "the service");
const node = present(store.view().table("nodes").get("n"), "the node");
const relabeled = { ...service.spec, labels: { a: "b" } };

test.each([
  ["a removal", removeRow("services", service), "removals-only"],
  ["a scale-down", updateRow("services", service, { spec: specWith(1) }), "removals-only"],
  ["a change of a node", updateRow("nodes", node, { stateMessage: "x" }), "removals-only"],
  ["a scale-up", updateRow("services", service, { spec: specWith(3) }), "open"],
  ["an update", updateRow("services", service, { spec: relabeled }), "open"],
  ["a new service", insertRow("services", testService("t", specWith(1))), "open"],
] as const)("a request for %s is admitted up to the expected mode", (_name, action, lastMode) => {
  const admitting = writeModes.filter((mode) => admitsRequest(mode, store.view(), [action]));
  expect(admitting).toEqual(writeModes.slice(0, writeModes.indexOf(lastMode) + 1));
});

test("the last part of the reserve is not spent on new tasks", () => {
  const admitting = (action: (typeof rows)[number]) =>
    writeModes.filter((mode) => admitsUpkeep(mode, [action]));
  expect(admitting(insertRow("tasks", testTask("t", service)))).toEqual(["open", "restricted"]);
  expect(admitting(updateRow("nodes", node, { stateMessage: "x" }))).toContain("removals-only");
});
