// Compares a draft with a store that applies the same groups in separate entries.
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { testService, testServiceSpec } from "../manager/testing/rows.ts";
import { aTask, instant } from "../model/testing/rows.ts";
import { checkRow, insertRow, removeRow, updateRow } from "./actions.ts";
import { canDraft, Draft } from "./draft.ts";
import { createStore } from "./store.ts";
import type { Action, ActionGroup, Store, View } from "./types.ts";

const now = instant(1_000);
const nodeIds = ["n1", "n2"];
const edit = fc.record({
  id: fc.constantFrom("a", "ab", "b", "c", "d"),
  kind: fc.constantFrom("put", "put", "remove", "check"),
  nodeId: fc.constantFrom(...nodeIds),
});
type Edit = typeof edit extends fc.Arbitrary<infer T> ? T : never;

function toAction({ id, kind, nodeId }: Edit, view: View): Action {
  const task = view.table("tasks").get(id);
  if (task === undefined) return insertRow("tasks", aTask(id, { nodeId }));
  if (kind === "put") return updateRow("tasks", task, { nodeId });
  return kind === "remove" ? removeRow("tasks", task) : checkRow("tasks", task);
}

function commit(store: Store, group: ActionGroup): boolean {
  const body = { proposalId: "p", at: now, groups: [group] };
  return store.apply(store.view().index + 1, body).results.every(({ ok }) => ok);
}

function createFilledStore(edits: readonly Edit[]): Store {
  const store = createStore([]);
  for (const one of edits) commit(store, [toAction(one, store.view())]);
  return store;
}

function read(view: View) {
  const tasks = view.table("tasks");
  const lists = [
    tasks.all(),
    tasks.withIdPrefix("a"),
    ...nodeIds.map((id) => tasks.by("node", id)),
  ];
  return {
    size: tasks.size,
    counts: nodeIds.map((id) => tasks.count("node", id)),
    rows: lists.map((rows) => [...rows].map(({ id, nodeId }) => `${id} ${nodeId}`)),
  };
}

test("a draft and its merged group equal the separate writes", async () => {
  await fc.assert(
    fc.property(fc.array(edit), fc.array(edit), (stored, drafted) => {
      const [store, model] = [createFilledStore(stored), createFilledStore(stored)];
      const draft = new Draft(store.view(), now);
      for (const one of drafted) {
        if (draft.write([toAction(one, draft.view())]) !== null)
          commit(model, [toAction(one, model.view())]);
        expect(read(draft.view())).toEqual(read(model.view()));
      }
      expect(commit(store, draft.merge())).toBe(true);
      expect(read(store.view())).toEqual(read(model.view()));
    }),
  );
});

test("a stale group writes nothing, and only changed index values get a new stamp", () => {
  const [a, b] = [
    { id: "a", kind: "put", nodeId: "n1" },
    { id: "b", kind: "put", nodeId: "n2" },
  ] as const;
  const view = createFilledStore([a, b]).view();
  const draft = new Draft(view, now);
  expect(draft.write([toAction(a, view)])).toHaveLength(1);
  expect(draft.write([toAction(b, view), toAction(a, view)])).toBeNull();
  const hasSameStamp = (id: string) =>
    draft.view().table("tasks").stamp("node", id) === view.table("tasks").stamp("node", id);
  expect(nodeIds.map(hasSameStamp)).toEqual([false, true]);
});

test("a group that takes its spec version from its entry cannot be drafted", () => {
  expect(canDraft([insertRow("services", testService("web", testServiceSpec()))])).toBe(false);
});
