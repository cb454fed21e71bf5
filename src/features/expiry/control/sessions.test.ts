/** An order to delete a stack's data stays until its own node has reported it. */
import { expect, test } from "vitest";
import type { NodeSession, SessionContext } from "../../../manager/dispatcher/session-part.ts";
import { instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import { createStore } from "../../../store/store.ts";
import type { Action, View } from "../../../store/types.ts";
import type { FeatureToManager } from "../../../wire/session.ts";
import { controlFeatures } from "../../control-features.ts";
import { LifetimeSessions } from "./sessions.ts";

test("a report ends the order of its sender, and of no other node", () => {
  const store = createStore(controlFeatures);
  const commit = (action: Action | null) =>
    action &&
    store.apply(store.view().index + 1, { proposalId: "p", at: instant(0), groups: [[action]] });
  const names = { hostNames: [], copyIds: [], volumeNames: [], keptVolumes: [] };
  const removal = { userName: null, deletesVolumes: true, ...names, outcomes: [], omittedCount: 0 };
  const row = { id: "life", stack: "pr", state: "removed", expiry: null, removal } as const;
  commit(insertRow("stackLifetimes", { ...row, nodeIds: ["n1", "n2"] }));
  const sent: unknown[] = [];
  const open = (nodeId: string): NodeSession => ({
    nodeId,
    channel: { send: (message) => void sent.push([nodeId, message]) },
  });
  const sessions = new Map(["n1", "n2", "n3"].map((id) => [id, open(id)]));
  const writer = {
    write: (_key: string, build: (view: View) => Action | null) => commit(build(store.view())),
  };
  const part = new LifetimeSessions({
    store,
    writer,
    sessions,
    requestFlush: () => {},
  } as unknown as SessionContext);
  store.watch(({ changes }) => {
    for (const change of changes) part.observe(change);
  });
  const report = (nodeId: string, lifetimeId: string, outcomes: unknown) => {
    part.receive(open(nodeId), { kind: "stack-report", lifetimeId, outcomes } as FeatureToManager);
    part.flush(store.view());
  };
  const listOrdered = () =>
    [...sessions.values()].flatMap((one) =>
      part.firstAssignments(one, store.view()).stackOrders ? one.nodeId : [],
    );

  report("n3", "life", [{ kind: "volume", name: "pr_db" }]);
  report("n1", "other", []);
  expect([listOrdered(), sent]).toEqual([["n1", "n2"], []]);

  report("n1", "life", [
    null,
    { kind: "secret", name: "a" },
    { kind: "volume", name: "pr_db", node: "n2" },
  ]);
  expect([listOrdered(), sent]).toEqual([["n2"], [["n1", { kind: "stack-orders", orders: [] }]]]);
  report("n2", "life", "no list");
  expect(store.view().table("stackLifetimes").get("life")).toMatchObject({
    nodeIds: [],
    removal: { outcomes: [{ kind: "volume", name: "pr_db", node: "n1" }] },
  });
});
