import { pack } from "msgpackr";
import { expect, test } from "vitest";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { type Pair, setUp } from "../../../manager/testing/dispatcher-fixture.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { testDescription, testNode } from "../../../manager/testing/rows.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import { meshAddress } from "../model/addresses.ts";
import { meshController } from "./controller.ts";
import { MeshSessions } from "./sessions.ts";

function describe(number: number) {
  const [keys, endpoints] = [[number.toString(16).padStart(64, "0")], ["192.0.2.7:2377"]];
  return testDescription({
    hostname: `n${number}`,
    mesh: { keys, endpoints, port: 2377, phase: "on" },
  });
}

/** Creates a mesh in which `n2` is the relay. */
async function setUpMesh(count: number) {
  const fixture = setUp();
  const { clock, store, proposer, connect } = fixture;
  const cluster = requireCluster(store.view());
  const spec = { ...cluster.spec, labels: { "shoal.mesh": "on" } };
  proposer.commit([updateRow("clusters", cluster, { spec, meshPhase: "on" })]);
  const settle = async () => {
    for (;;) {
      await clock.advance(100);
      const { groups } = meshController.reconcile(
        "mesh",
        store.view(),
        clock.now(),
        createTestRandom(),
      );
      if (groups.length === 0) return;
      proposer.commit(...groups);
    }
  };
  const pairs: Pair[] = [];
  for (let number = 1; number <= count; number++) {
    if (number > 2) proposer.commit([insertRow("nodes", testNode(`n${number}`))]);
    pairs.push(connect(`n${number}`, { description: describe(number) }));
  }
  await settle();
  const takeChanges = (pair: Pair | undefined) =>
    pair?.sent.splice(0).filter(({ kind }) => kind === "mesh-change") ?? [];
  for (const pair of pairs) takeChanges(pair);
  return { ...fixture, pairs, settle, takeChanges };
}

test("with 1,000 nodes, one join costs each other node one small update", async () => {
  const { proposer, connect, pairs, settle, takeChanges } = await setUpMesh(999);
  proposer.commit([insertRow("nodes", testNode("n1000"))]);
  const { mesh: _, ...withoutKey } = describe(1000);
  const joined = connect("n1000", { description: withoutKey });
  await settle();
  joined.deliver({ kind: "describe", description: describe(1000) });
  await settle();
  const first = joined.sent.find((message) => message.kind === "assign-all");
  expect(first?.mesh?.peers.length).toBe(999);
  for (const pair of pairs) {
    const changes = takeChanges(pair);
    expect(changes).toMatchObject([{ put: [{ address: meshAddress(1000) }], remove: [] }]);
    expect(pack(changes).length).toBeLessThan(300);
  }
});

test("only a relay's endpoints are passed on, and a removed node is withdrawn", async () => {
  const { proposer, node, pairs, settle, takeChanges } = await setUpMesh(3);
  const [worker, relay] = pairs;
  worker?.deliver({ kind: "mesh-seen", endpoints: [["n3", "198.51.100.1:1"]] });
  relay?.deliver({ kind: "mesh-seen", endpoints: [["n3", "no address"]] });
  await settle();
  expect(takeChanges(worker)).toEqual([]);
  relay?.deliver({ kind: "mesh-seen", endpoints: [["n3", "198.51.100.3:9"]] });
  await settle();
  expect(takeChanges(worker)).toMatchObject([
    { put: [{ nodeId: "n3", seenAt: ["198.51.100.3:9"] }] },
  ]);
  proposer.commit([removeRow("nodes", node("n3"))]);
  await settle();
  expect(takeChanges(worker)).toMatchObject([{ put: [], remove: ["n3"] }]);
});

test("a new leader sends the stored peers, and a query for paths has a deadline", async () => {
  const { clock, dispatcher, newDispatcher, connect } = await setUpMesh(2);
  dispatcher.stop(null);
  const next = newDispatcher();
  next.start();
  const pair = connect("n1", { description: describe(1) }, next);
  expect(pair.sent.find((message) => message.kind === "assign-all")?.mesh?.peers.length).toBe(2);
  const answers = Promise.all(["n1", "n1", "n2"].map((id) => next.getPart(MeshSessions).query(id)));
  const report = { isKernel: true, problem: null, paths: [] };
  pair.deliver({ kind: "mesh-report", sequence: 1, report });
  await clock.advance(3_000);
  expect(await answers).toEqual([report, null, null]);
});
