/** What the commands that change a node ask, against the real controllers. */
import { expect, test } from "vitest";
import { ProjectSwarm } from "./testing/project-swarm.ts";

/** Only `n1` has the label `disk`. All three nodes are workers. */
async function openWith(keys: string): Promise<ProjectSwarm> {
  const swarm = await ProjectSwarm.open();
  const { cluster, backend } = swarm.stack;
  backend.nodes.managers = async () => [];
  cluster.setNode("n1", { spec: { ...cluster.node("n1").spec, labels: { disk: "ssd" } } });
  await swarm.stack.deploy(`services: {web: {image: app, ${keys}}}\nvolumes: {data: }`);
  return swarm;
}

const placed = (constraint: string, more = "") =>
  `deploy: {${more}placement: {constraints: [${constraint}]}}`;
const onWorkers = placed("node.role==worker");
const onDisk = "node.labels.disk==ssd";
const removeLabel = ["update", "--label-rm", "disk", "n1"];

test.each<[string, string[], string]>([
  [
    onWorkers,
    ["promote", "n1", "n2", "n3"],
    "no node would meet its constraints (node.role==worker)",
  ],
  [placed(onDisk), removeLabel, "no node would meet its constraints"],
  [placed(onDisk, "mode: global, "), removeLabel, "no node would meet its constraints"],
  [placed(onDisk), ["update", "--availability", "drain", "n1"], "no other node could run them"],
])("with %s, %j is a loss", async (keys, args, text) => {
  const swarm = await openWith(keys);
  const rows = swarm.rows();
  const refused = await swarm.run("node", ...args, "--fail-on-loss");
  swarm.answer = "\n";
  const declined = await swarm.run("node", ...args);
  for (const { code, err } of [refused, declined]) {
    expect([code, err]).toEqual([1, expect.stringContaining(text)]);
  }
  expect(swarm.rows()).toEqual(rows);
});

test("without a terminal, the change is made with a warning", async () => {
  const swarm = await openWith(placed(onDisk));
  const { code, err } = await swarm.run("node", ...removeLabel);
  expect([code, err.split("no node would meet").length]).toEqual([0, 2]);
  expect(swarm.stack.cluster.node("n1").spec.labels).toEqual({});
});

test("a change of the constraints removes the loss", async () => {
  const swarm = await openWith(placed(onDisk));
  await swarm.run("service", "update", "--detach", "--constraint-rm", onDisk, "st_web");
  expect(await swarm.run("node", ...removeLabel, "--fail-on-loss")).toMatchObject({
    code: 0,
    err: "",
  });
});

test("a service whose tasks can move has no loss", async () => {
  const { nodes } = (await openWith(onWorkers)).stack.backend;
  const { spec } = await nodes.get("n1");
  const changes = ["n1", "n2"].map((reference) => ({
    reference,
    spec: { ...spec, role: "manager" } as const,
  }));
  expect(await nodes.review(changes)).toEqual({ Warnings: [], Losses: [] });
});

test("a service whose data stays on the promoted node has a loss", async () => {
  const { stack } = await openWith(`volumes: ["data:/d"], ${onWorkers}`);
  const { id, spec } = stack.cluster.node(stack.liveTasks()[0]?.nodeId ?? "");
  const change = { reference: id, spec: { ...spec, role: "manager" } } as const;
  expect((await stack.backend.nodes.review([change])).Losses).toMatchObject([
    { Service: "st_web" },
  ]);
});

test("a client that asks for no review gets a warning in the response", async () => {
  const { nodes } = (await openWith(placed(onDisk))).stack.backend;
  const { meta, spec } = await nodes.get("n1");
  expect(await nodes.update("n1", meta.version, { ...spec, labels: {} })).toEqual([
    expect.stringContaining("service st_web: no node would meet"),
  ]);
});
