// Checks that a user's update conflicts only with other spec changes, and not with status updates
// from the cluster.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { instant } from "../../model/testing/rows.ts";
import type { RaftStatus } from "../../raft/types.ts";
import { updateRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup } from "../../store/types.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestRandom } from "../testing/random.ts";
import { testNode, testServiceSpec } from "../testing/rows.ts";
import { updateNode } from "./nodes.ts";
import { createService, updateService } from "./services.ts";

function setUp() {
  const store = createStore(controlFeatures);
  const clock = createTestClock();
  const write = (group: ActionGroup) => {
    const index = store.view().index + 1;
    const proposal = { proposalId: "p", at: clock.now(), groups: [group] };
    expect(store.apply(index, proposal).results).toEqual([{ ok: true }]);
    return index;
  };
  return { store, clock, write };
}

test("a node update conflicts with another update, but not with a status change", () => {
  const { store, write } = setUp();
  const read = write([{ table: "nodes", kind: "put", row: testNode("n"), expect: null }]);
  const row = () => {
    const node = store.view().table("nodes").get("n");
    if (node === undefined) throw new Error("the node is there");
    return node;
  };
  const change = (version: number, name: string) =>
    updateNode(store.view(), "n", version, { ...row().spec, name }, {} as RaftStatus).group;

  write([updateRow("nodes", row(), { state: "down" })]);
  const changed = write(change(read, "a"));
  expect(() => change(read, "b")).toThrow("update out of sequence");
  expect(() => change(changed + 1, "b")).toThrow("update out of sequence");
  write(change(changed, "b"));
  expect(row().spec.name).toBe("b");
});

test("a service update conflicts with a rollback, but not with the progress of a rolling update", () => {
  const { store, clock, write } = setUp();
  const { id, group } = createService(
    store.view(),
    testServiceSpec(),
    createTestRandom(),
    instant(0),
  );
  const read = write(group);
  const row = () => {
    const service = store.view().table("services").get(id);
    if (service === undefined) throw new Error("the service is there");
    return service;
  };
  const change = (version: number) =>
    updateService(
      store.view(),
      id,
      version,
      { ...row().spec, labels: { at: `${version}` } },
      instant(0),
    ).group;
  const tell = (state: "updating" | "rollback_started") => {
    const updateStatus = { state, startedAt: clock.now(), completedAt: null, message: "" };
    write([updateRow("services", row(), { updateStatus })]);
  };

  const changed = write(change(read));
  expect(() => change(read)).toThrow("update out of sequence");
  tell("updating");
  expect(() => change(row().meta.version + 1)).toThrow("update out of sequence");
  const again = write(change(changed));
  tell("rollback_started");
  expect(() => change(again)).toThrow("update out of sequence");
});
