/** Goal: a tag of the registries stands for one manifest, and two managers have it. How: the use cases on a real store. */
import { expect, test } from "vitest";
import { instant } from "../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup } from "../../store/types.ts";
import { testNode } from "../testing/rows.ts";
import {
  copiesWanted,
  publishManifest,
  removeManifest,
  untagManifest,
} from "./hosted-manifests.ts";

const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const [one, two] = [digestOf("1"), digestOf("2")];

function setUp(...nodes: readonly string[]) {
  const store = createStore();
  const write = (groups: readonly ActionGroup[]) =>
    store.apply(store.view().index + 1, { proposalId: "p", at: instant(1), groups }).results;
  const manager = { raftId: "1", address: "10.0.0.1:2377" };
  for (const id of nodes) {
    write([[insertRow("nodes", testNode(id, { role: "manager", state: "ready", manager }))]]);
  }
  const push = (digest: string, tags: readonly string[], nodeId = "a") =>
    publishManifest(store.view(), { repository: "team/app", digest, tags, nodeId });
  const tagsOf = (digest: string) =>
    store.view().table("hostedManifests").get(`team/app@${digest}`)?.tags;
  const wanting = () =>
    nodes.filter((id) => copiesWanted(store.view(), id).some(({ digest }) => digest === one));
  return { store, write, push, tagsOf, wanting };
}

test("a tag goes to the manifest that was pushed last, and the one before stays", () => {
  const { store, write, push, tagsOf } = setUp("a");
  write([push(one, ["1", "latest"])]);
  write([push(two, ["2", "latest"])]);
  expect([tagsOf(one), tagsOf(two)]).toEqual([["1"], ["2", "latest"]]);
  expect(push(two, ["2"])).toEqual([]);
  write([untagManifest(store.view(), "team/app", "2")]);
  expect(tagsOf(two)).toEqual(["latest"]);
  write([removeManifest(store.view(), "team/app", one)]);
  expect(tagsOf(one)).toBeUndefined();
  expect(removeManifest(store.view(), "team/app", one)).toEqual([]);
});

test("of two pushes of one tag at the same time the later one is decided anew", () => {
  const { write, push } = setUp("a", "b");
  const results = write([push(one, ["latest"]), push(two, ["latest"], "b")]);
  expect(results.map(({ ok }) => ok)).toEqual([true, false]);
  expect(results[1]).toMatchObject({ reason: "stale" });
});

test("the next manager fetches an image that one alone has, and another when a holder is no manager any more", () => {
  const { store, write, push, wanting } = setUp("a", "b", "c");
  write([push(one, ["1"], "b")]);
  expect(wanting()).toEqual(["c"]);
  write([push(one, [], "c")]);
  expect(wanting()).toEqual([]);
  const nodes = store.view().table("nodes");
  const [b, c] = [nodes.get("b"), nodes.get("c")];
  if (b === undefined || c === undefined) throw new Error("the nodes are there");
  write([[removeRow("nodes", b)]]);
  expect(wanting()).toEqual(["a"]);
  // A manager that is down may come back: it still counts as a holder, and fetches nothing.
  write([[updateRow("nodes", c, { state: "down" })]]);
  expect(wanting()).toEqual(["a"]);
});
