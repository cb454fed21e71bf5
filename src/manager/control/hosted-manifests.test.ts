/**
 * Checks on a real store that each registry tag refers to one manifest, and that two managers keep
 * each image.
 */
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { instant } from "../../model/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup } from "../../store/types.ts";
import { testNode } from "../testing/rows.ts";
import {
  manifestsToReplicate,
  publishManifest,
  removeManifest,
  untagManifest,
} from "./hosted-manifests.ts";

const digestOf = (digit: string) => `sha256:${digit.repeat(64)}`;
const [one, two] = [digestOf("1"), digestOf("2")];

function setUp(...nodes: readonly string[]) {
  const store = createStore(controlFeatures);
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
    nodes.filter((id) =>
      manifestsToReplicate(store.view(), id).some(({ digest }) => digest === one),
    );
  return { store, write, push, tagsOf, wanting };
}

test("a tag moves to the most recently pushed manifest, and the previous manifest is kept", () => {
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

test("the second of two concurrent pushes of a tag is retried", () => {
  const { write, push } = setUp("a", "b");
  const results = write([push(one, ["latest"]), push(two, ["latest"], "b")]);
  expect(results.map(({ ok }) => ok)).toEqual([true, false]);
  expect(results[1]).toMatchObject({ reason: "stale" });
});

test("another manager fetches an image that has only one copy, including after a holder is demoted", () => {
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
  // A manager that is down may return, so it still counts as a holder, but it fetches nothing.
  write([[updateRow("nodes", c, { state: "down" })]]);
  expect(wanting()).toEqual(["a"]);
});
