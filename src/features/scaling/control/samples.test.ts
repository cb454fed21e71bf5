import { expect, test } from "vitest";
import { aService, aServiceSpec, aTask, instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import { controlFeatures } from "../../control-features.ts";
import { ScaleSamples } from "./samples.ts";

const task = aTask("t1", { serviceId: "web", nodeId: "n1" });

function setUp() {
  const store = createStore(controlFeatures);
  const spec = aServiceSpec("web", { labels: { "shoal.scale": "0-1" } });
  const rows = [
    insertRow("services", aService("web", { spec })),
    insertRow("services", aService("plain", { spec: aServiceSpec("plain") })),
    insertRow("tasks", task),
  ];
  store.apply(1, { proposalId: "p", at: instant(0), groups: [rows] });
  const samples = new ScaleSamples();
  const report = (nodeId: string, sequence: number, services: unknown, counted = ["requests"]) =>
    samples.receive(nodeId, { sequence, counted, services }, store.view(), at(sequence));
  return { samples, report };
}

const at = (sequence: number) => instant(sequence * 5_000);
const requests = (open: unknown) => ({ serviceId: "web", requests: { open, opened: 1 } });

test("the load is the average of each node's last two reports, in which no sample means zero", () => {
  const { samples, report } = setUp();
  for (const sequence of [1, 2, 3]) {
    report("n1", sequence, [{ ...requests(10 * sequence), cpu: { t1: sequence } }]);
    report("n2", sequence, sequence === 2 ? [requests(4)] : []);
  }
  expect(samples.getOpen("web", "requests", at(3))).toBe(25 + 2);
  expect(samples.getCpu(task, at(3))).toBe(2.5);
  expect(samples.getOpen("web", "requests", at(6))).toBe(0);
  expect(samples.getCpu(task, at(6))).toBeNull();
});

test("only connections keep a service awake, because requests include the ignored ones", () => {
  const { samples, report } = setUp();
  report("n1", 1, [{ serviceId: "web", connections: { open: 0, opened: 1 } }]);
  report("n1", 2, [requests(1)]);
  expect(samples.getLastTrafficAt("web")).toBe(at(1));
});

test("a lost report, a failed count and silence each interrupt a node's counting", () => {
  const { samples, report } = setUp();
  const since = (sequence: number) => samples.getCountedSince("n1", "requests", at(sequence));
  for (const sequence of [1, 2, 3]) report("n1", sequence, []);
  expect(since(3)).toBe(at(1));
  expect(samples.getCountedSince("n1", "connections", at(3))).toBeNull();
  report("n1", 5, []);
  expect(since(5)).toBe(at(5));
  report("n1", 6, [], []);
  expect(since(6)).toBeNull();
  report("n1", 7, []);
  expect([since(7), since(10)]).toEqual([at(7), null]);
});

test("malformed values, other nodes' tasks and services without a range are dropped", () => {
  const { samples, report } = setUp();
  const bad = [null, 7, { serviceId: 1 }, { serviceId: "web", cpu: "x", requests: null }];
  const amounts = [-1, "9", null, 1e300].map(requests);
  report("n1", 1, [...bad, ...amounts, { ...requests(5), serviceId: "plain" }]);
  report("n2", 1, [{ serviceId: "web", cpu: { t1: 9 } }]);
  report("n3", 1, "everything");
  expect(["web", "plain"].map((id) => samples.getLastTrafficAt(id))).toEqual([null, null]);
  expect(samples.getCpu({ ...task, nodeId: "n2" }, at(1))).toBeNull();
  expect(samples.getCountedSince("n3", "requests", at(1))).toBeNull();
});
