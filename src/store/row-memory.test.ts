/**
 * Checks that rows share their specs and V8 hidden classes, which keeps large tables small and
 * fast.
 */
import { setFlagsFromString } from "node:v8";
import { runInThisContext } from "node:vm";
import { expect, test } from "vitest";
import { testService, testServiceSpec, testTask, testTaskSpec } from "../manager/testing/rows.ts";
import { instant } from "../model/testing/rows.ts";
import { insertRow } from "./actions.ts";
import { createStore } from "./store.ts";

const copy = <T>(value: T): T => JSON.parse(JSON.stringify(value)) as T;
const otherSpec = testTaskSpec({ reservations: { nanoCpus: 1, memoryBytes: 1 } });

function filled() {
  const store = createStore([]);
  const service = testService("web", testServiceSpec());
  const tasks = Array.from({ length: 200 }, (_, at) => testTask(`t${at}`, service));
  tasks.push(testTask("other", service, { spec: otherSpec }));
  const groups = [[insertRow("services", service)], tasks.map((task) => insertRow("tasks", task))];
  store.apply(1, copy({ proposalId: "p", at: instant(0), groups }));
  return store;
}

test("rows with the same shape share a hidden class", () => {
  setFlagsFromString("--allow-natives-syntax");
  const haveSameClass = runInThisContext("(a, b) => %HaveSameMap(a, b)");
  const tasks = filled().view().table("tasks");
  expect(haveSameClass(tasks.get("t198"), tasks.get("t199"))).toBe(true);
});

test("tasks share their service's spec object if it is equal, even after loading a snapshot", () => {
  const loaded = createStore([]);
  loaded.load(copy(filled().save()));
  for (const view of [filled().view(), loaded.view()]) {
    expect(view.table("tasks").get("t1")?.spec).toBe(view.table("services").get("web")?.spec.task);
    expect(view.table("tasks").get("other")?.spec).toEqual(otherSpec);
  }
});
