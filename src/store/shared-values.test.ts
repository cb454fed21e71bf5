import { expect, test } from "vitest";
import type { Task } from "../model/task.ts";
import { aNode, aService, aTask, aTaskSpec, instant } from "../model/testing/rows.ts";
import { decodeBody, decodeStore, encodeBody, encodeStore } from "../wire/codec.ts";
import { insertRow } from "./actions.ts";
import { createStore } from "./store.ts";
import type { Store } from "./types.ts";

const service = aService("web");
const nodes = [aNode("n1")];
const createTask = (id: string, fields: Partial<Task>) =>
  aTask(id, { serviceId: service.id, nodeId: "n1", serviceLabels: { a: "1", b: "2" }, ...fields });
const current = { spec: service.spec.task, specVersion: 2 };
const earlier = { spec: aTaskSpec({ forceUpdate: 7 }), specVersion: 1 };
const tasks = [
  createTask("t1", current),
  createTask("t2", earlier),
  createTask("t3", current),
  createTask("t4", earlier),
  createTask("t5", { ...earlier, serviceLabels: { b: "2", a: "1" } }),
  createTask("t6", { ...earlier, spec: aTaskSpec({ forceUpdate: 8 }) }),
];

function applyEntry(store: Store): void {
  const groups = [[insertRow("services", service), ...tasks.map((row) => insertRow("tasks", row))]];
  store.apply(1, decodeBody(encodeBody({ proposalId: "p", at: instant(1), groups })));
}

function loadSnapshot(store: Store): void {
  store.load(decodeStore(encodeStore({ index: 1, tables: { nodes, services: [service], tasks } })));
}

test.each([applyEntry, loadSnapshot])("decoded tasks share only equal values (%#)", (fill) => {
  const store = createStore([]);
  fill(store);
  const rows = [...store.view().table("tasks").all()];
  const toJson = (list: readonly Task[]) =>
    JSON.stringify(list.map((row) => ({ ...row, meta: null })));
  expect(toJson(rows)).toBe(toJson(tasks));
  expect(rows[0]?.spec).toBe(store.view().table("services").get("web")?.spec.task);
  const countCopies = (name: keyof Task) => new Set(rows.map((row) => row[name])).size;
  expect([countCopies("spec"), countCopies("hostPorts")]).toEqual([3, 1]);
  expect(rows[3]?.serviceLabels).toBe(rows[1]?.serviceLabels);
});
