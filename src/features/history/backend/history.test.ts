import { readdirSync, renameSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createTestRandom } from "../../../manager/testing/random.ts";
import { updateRow } from "../../../store/actions.ts";
import { createUser } from "../../access/control/users.ts";
import { stackLabel, type UserSpec } from "../../access/model/user.ts";
import { routedSpec } from "../../http/control/testing/route-fixture.ts";
import { everything, HistorySwarm, type TestNode } from "../testing/history-swarm.ts";

const mebibyte = 2 ** 20;
const monthMinutes = 30 * 24 * 60;

/** The task and the clients of shop_web are on n2. */
async function setUp() {
  const swarm = new HistorySwarm();
  await swarm.put(routedSpec("shop_web", null));
  await swarm.pass(1);
  swarm.n2.run("shop_web");
  const browse = (second: number) =>
    swarm.n2.request("shop_web", `/items/${second}?key=secret`, second < 6 ? 500 : 200);
  return { swarm, n1: swarm.n1, n2: swarm.n2, browse };
}

const valuesOf = async (node: TestNode, minutes: number) =>
  (await node.series(minutes)).Series[0]?.Values;

test("every manager has the sums of all nodes, with the same totals at each resolution", async () => {
  const { swarm, n1, n2, browse } = await setUp();
  n1.run("shop_web");
  await swarm.pass(2, browse);
  await swarm.pass(1);
  const total = {
    CPU: 1,
    Replicas: 2,
    Memory: 200 * mebibyte,
    Throttled: 0.5,
    TaskCPUMax: 0.5,
    Requests: 120,
    Errors: 12,
    P50: 20,
  };
  for (const node of [n1, n2]) {
    expect(await valuesOf(node, 4)).toMatchObject({
      CPU: [null, 1, 1, 1],
      Requests: [null, 60, 60, 0],
      P50: [null, 20, 20, null],
    });
    for (const minutes of [3, 1_440, monthMinutes])
      expect((await node.series(minutes, { by: "stack" })).Series).toMatchObject([
        { Name: "shop", Total: total },
      ]);
  }
  expect((await n1.series(3, { by: "node", name: "n2" })).Series).toMatchObject([
    { Total: { CPU: 1, CPUTotal: 4, Disk: 5e10 } },
  ]);
  expect((await n1.backend().paths(everything)).Failing).toMatchObject([
    { Path: "/items/*", Requests: 120, Errors: 12 },
  ]);
});

test.each([0, 1, 30, 59])(
  "a daemon that crashes in second %i loses and repeats nothing",
  async (crashSecond) => {
    const { swarm, n1, n2, browse } = await setUp();
    await swarm.pass(3, (second) => {
      if (second === crashSecond) n2.restart();
      browse(second);
    });
    for (const node of [n1, n2])
      expect(await valuesOf(node, 3)).toMatchObject({
        CPU: [0.5, 0.5, 0.5],
        Requests: [60, 60, 60],
      });
  },
);

test("a stopped daemon leaves a gap in the usage, and its requests come from the rotated log", async () => {
  const { swarm, n1, n2, browse } = await setUp();
  await swarm.pass(1, browse);
  n2.isRunning = false;
  await swarm.pass(2, browse);
  expect((await n1.series(3)).Warnings).toEqual([
    "The latest metrics of node n2 are missing: connection refused.",
  ]);
  renameSync(n2.logPath, `${n2.logPath}.1`);
  n2.restart();
  await swarm.pass(2, browse);
  expect(await valuesOf(n1, 5)).toMatchObject({
    CPU: [0.5, null, null, null, 0.5],
    Requests: [60, 60, 60, 60, 60],
  });
  expect((await n1.series(5)).Warnings).toEqual([
    expect.stringContaining("n2 measured nothing for 3 minutes"),
  ]);
});

test.each<[string, (node: TestNode) => void]>([
  ["is cut off", (node) => Object.assign(node, { isReachable: false })],
  ["has a full disk", (node) => Object.assign(node.disk, { availableBytes: 0 })],
])("the history is complete after a node %s", async (_, harm) => {
  const { swarm, n1, n2, browse } = await setUp();
  harm(n2);
  await swarm.pass(2, browse);
  [n2.isReachable, n2.disk.availableBytes] = [true, 5e10];
  await swarm.pass(1, browse);
  for (const node of [n1, n2]) expect((await valuesOf(node, 3))?.Requests).toEqual([60, 60, 60]);
});

test("nothing is written to a full disk, and the manager says so", async () => {
  const { swarm, n2 } = await setUp();
  const before = readdirSync(n2.directory, { recursive: true });
  n2.disk.availableBytes = 1e6;
  await swarm.pass(2);
  expect(before).toEqual(
    expect.arrayContaining(readdirSync(n2.directory, { recursive: true, encoding: "utf8" })),
  );
  expect((await n2.series(2)).Warnings).toEqual([
    "This manager cannot store new metrics: its disk is full.",
  ]);
});

test.each<[string, (blocks: string) => void]>([
  ["is new", (blocks) => rmSync(blocks, { recursive: true })],
  ["has lost its cursors", (blocks) => rmSync(join(blocks, "state.json"))],
  [
    "has empty files",
    (blocks) => readdirSync(blocks).map((name) => truncateSync(join(blocks, name))),
  ],
])("a manager that %s gets the past once, also what no spool has", async (_, harm) => {
  const { swarm, n1, n2, browse } = await setUp();
  await swarm.pass(2, browse);
  const spool = join(n2.directory, "spool");
  rmSync(join(spool, readdirSync(spool).sort()[0] ?? ""));
  harm(join(n1.directory, "blocks"));
  n1.restart();
  await swarm.pass(1, browse);
  expect((await valuesOf(n1, 3))?.Requests).toEqual([60, 60, 60]);
});

test.each([-48, 48])(
  "a node whose clock is off by %i hours is shown at the manager's time",
  async (hours) => {
    const { swarm, n1, n2, browse } = await setUp();
    n2.clockOffsetMs = hours * 3_600_000;
    await swarm.pass(1);
    await swarm.pass(2, browse);
    expect((await valuesOf(n1, 2))?.Requests).toEqual([60, 60]);
  },
);

test("failures and scaling are recorded once, and a service without tasks is zero and no gap", async () => {
  const { swarm, n2 } = await setUp();
  for (const _ of [1, 2]) {
    const task = [...swarm.view.table("tasks").all()].find(
      ({ status }) => status.state === "running",
    );
    if (task)
      swarm.commit([
        updateRow("tasks", task, {
          status: { ...task.status, state: "failed", exitCode: 3, error: "secret" },
        }),
      ]);
    await swarm.pass(1);
  }
  await swarm.put({ ...routedSpec("shop_web", null), mode: { kind: "replicated", replicas: 0 } });
  n2.stopTasks();
  await swarm.pass(1);
  expect(await valuesOf(n2, 3)).toMatchObject({ Restarts: [1, 1, 0], Replicas: [1, 1, 0] });
  expect((await n2.backend().events(everything)).Events.map(({ Text }) => Text)).toEqual([
    "A task of shop_web exited with code 3",
    expect.stringMatching(/^shop_web scaled from \d to 0$/),
  ]);
});

test.each(["viewer", "deployer"] as const)(
  "a %s gets nothing of another stack, nor of an earlier owner of the name",
  async (role) => {
    const { swarm, n1, n2, browse } = await setUp();
    const others = ["bank_web", "shop_old", "shop_moved", "lone"];
    for (const name of others) {
      await swarm.put(routedSpec(name, null));
      await swarm.put({ ...routedSpec(name, null), mode: { kind: "replicated", replicas: 7 } });
      n2.run(name);
      await swarm.pass(1, () => n2.request(name, "/hidden"));
    }
    n2.stopTasks();
    await swarm.remove("shop_old");
    await swarm.pass(1);
    const moved = swarm.service("shop_moved");
    swarm.commit([
      updateRow("services", moved, { spec: { ...moved.spec, labels: { [stackLabel]: "bank" } } }),
    ]);
    const user: UserSpec = {
      name: "ana",
      role,
      stacks: ["shop"],
      shares: [],
      ports: [],
      grants: [],
    };
    swarm.commit(
      createUser(
        swarm.view,
        user,
        { certificatePem: "", keyPem: "", hosts: [] },
        createTestRandom(),
      ).group,
    );
    await swarm.pass(1, browse);
    const backend = n1.backend(user);
    for (const by of ["service", "stack", "route"] as const) {
      for (const minutes of [10, monthMinutes])
        expect((await n1.series(minutes, { by }, user)).Series).toMatchObject([
          { Stack: "shop", Total: { Requests: 60 } },
        ]);
    }
    for (const service of others) {
      expect((await n1.series(10, { service })).Series).toHaveLength(1);
      expect((await n1.series(10, { service }, user)).Series).toEqual([]);
      await expect(backend.sizing(service)).rejects.toThrow("not found");
    }
    expect((await backend.paths(everything)).Slowest.map(({ Path }) => Path)).toEqual(["/items/*"]);
    expect((await n1.backend().events(everything)).Events).toHaveLength(others.length);
    expect((await backend.events(everything)).Events).toEqual([]);
    await expect(n1.series(10, { stack: "bank" }, user)).rejects.toThrow("denied");
    await expect(n1.series(10, { by: "node" }, user)).rejects.toThrow("role admin");
  },
);

test("a scanner's paths are summed as other, and do not hide a failing path", async () => {
  const { swarm, n1, n2 } = await setUp();
  await swarm.pass(1, (second) => {
    for (let count = 0; count < 20; count++) n2.request("shop_web", `/x${second}/y${count}`, 404);
    if (second === 59) n2.request("shop_web", "/<b>pay", 500);
  });
  const { Slowest, Failing } = await n1.backend().paths(everything);
  expect(Slowest[0]).toMatchObject({ Path: "other", Requests: 1_200 - 49 });
  expect(Failing).toMatchObject([{ Path: "/<b>pay", Errors: 1 }]);
});

test("a service without tasks does not hide the gap of its stack", async () => {
  const { swarm, n1, n2 } = await setUp();
  await swarm.put({ ...routedSpec("shop_job", null), mode: { kind: "replicated", replicas: 0 } });
  await swarm.pass(1);
  n2.isRunning = false;
  await swarm.pass(1);
  expect((await n1.series(2, { by: "stack" })).Series[0]?.Values.CPU).toEqual([0.5, null]);
  expect((await n1.series(2, { service: "shop_job" })).Series[0]?.Values.CPU).toEqual([0, 0]);
});

test("the changes of a node are among the events of every stack", async () => {
  const { swarm, n1 } = await setUp();
  for (const state of ["down", "ready"] as const) swarm.cluster.setNode("n2", { state });
  await swarm.pass(1);
  const { Events } = await n1.backend().events({ ...everything, stack: "shop" });
  expect(Events.map(({ Text }) => Text)).toEqual(["Node n2 is down", "Node n2 is back"]);
});

test("a service keeps the requests of the minute in which its route is removed", async () => {
  const { swarm, n1, n2, browse } = await setUp();
  await swarm.pass(1, (second) => (second < 30 ? browse(second) : n2.removeRoutes()));
  expect((await valuesOf(n1, 1))?.Requests).toEqual([30]);
  expect((await n1.backend().paths(everything)).Slowest).toMatchObject([{ Requests: 30 }]);
});

test("a new service does not get the logged requests of an earlier one with its name", async () => {
  const { swarm, n1, n2 } = await setUp();
  n2.request("shop_web", "/earlier");
  await swarm.remove("shop_web");
  await swarm.put(routedSpec("shop_web", null));
  n2.request("shop_web", "/later");
  n2.restart();
  await swarm.pass(1);
  const service = swarm.service("shop_web").id;
  expect((await n1.series(1, { service })).Series[0]?.Total.Requests).toBe(1);
  expect((await n1.backend().paths({ ...everything, service })).Slowest).toMatchObject([
    { Path: "/later" },
  ]);
});
