/**
 * Tests filters and their messages with tables, and even spreading and limits with property tests.
 */
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Node } from "../model/node.ts";
import type { GenericResource } from "../model/resources.ts";
import type { Task } from "../model/task.ts";
import { aDescription, aNode, aStatus, aTask, aTaskSpec, instant } from "../model/testing/rows.ts";
import { explainNodes } from "./explain.ts";
import { buildNodeView, failureWindowMs, type NodeView } from "./node-view.ts";
import { schedule } from "./place.ts";

const now = instant(10_000_000);
const gib = 1024 ** 3;

function pending(id: string, over: Partial<Task> = {}): Task {
  return aTask(id, { status: aStatus({ state: "pending" }), ...over });
}
function running(id: string, over: Partial<Task> = {}): Task {
  return aTask(id, { nodeId: "n", status: aStatus({ state: "running" }), ...over });
}
function placed(placement: Partial<NonNullable<Task["spec"]["placement"]>>): Task["spec"] {
  const empty = { constraints: [], spreadOver: [], maxReplicas: 0, platforms: [] };
  return aTaskSpec({ placement: { ...empty, ...placement } });
}
function view(node: Node, tasks: readonly Task[] = []): NodeView {
  return buildNodeView(node, tasks, now);
}
function labelled(id: string, labels: Record<string, string>): Node {
  return aNode(id, { spec: { ...aNode(id).spec, labels } });
}
function many(count: number, over: Partial<Task> = {}): Task[] {
  return Array.from({ length: count }, (_, i) => pending(`t${String(i).padStart(3, "0")}`, over));
}
function gpus(...names: string[]): GenericResource[] {
  return names.map((name) => ({ kind: "gpu", value: null, name }));
}
/** Returns the number of tasks placed on each node, in node order. */
function counts(tasks: readonly Task[], nodes: readonly NodeView[]): number[] {
  const { placements } = schedule(tasks, nodes);
  return nodes.map(({ node }) => placements.filter((p) => p.nodeId === node.id).length);
}

describe("a rejected node", () => {
  const cases: readonly (readonly [string, Node, readonly Task[], Task["spec"], string, string])[] =
    [
      [
        "down",
        aNode("n", { state: "down", stateMessage: "heartbeat failure" }),
        [],
        aTaskSpec(),
        "1 node not available for new tasks",
        "it is down (heartbeat failure)",
      ],
      [
        "drained",
        aNode("n", { spec: { ...aNode("n").spec, availability: "drain" } }),
        [],
        aTaskSpec(),
        "1 node not available for new tasks",
        "its availability is drain",
      ],
      [
        "paused",
        aNode("n", { spec: { ...aNode("n").spec, availability: "pause" } }),
        [],
        aTaskSpec(),
        "1 node not available for new tasks",
        "its availability is pause",
      ],
      [
        "short of CPU",
        aNode("n"),
        [running("x", { spec: aTaskSpec({ reservations: { nanoCpus: 3.5e9, memoryBytes: 0 } }) })],
        aTaskSpec({ reservations: { nanoCpus: 1e9, memoryBytes: gib } }),
        "insufficient resources on 1 node",
        "it reserves 1 CPUs, 0.5 are free",
      ],
      [
        "short of memory",
        aNode("n"),
        [],
        aTaskSpec({ reservations: { nanoCpus: 1e9, memoryBytes: 9 * gib } }),
        "insufficient resources on 1 node",
        "it reserves 9216 MiB of memory, 8192 MiB are free",
      ],
      [
        "short of GPUs",
        aNode("n", { description: aDescription({ genericResources: gpus("a", "b") }) }),
        [running("x", { genericResources: gpus("a") })],
        aTaskSpec({ genericReservations: [{ kind: "gpu", value: 2 }] }),
        "insufficient resources on 1 node",
        "it reserves 2 gpu, 1 are free",
      ],
      [
        "silent about its resources",
        aNode("n", { description: null }),
        [],
        aTaskSpec({ reservations: { nanoCpus: 1, memoryBytes: 0 } }),
        "insufficient resources on 1 node",
        "it reserves 0 CPUs, 0 are free",
      ],
      [
        "elsewhere",
        labelled("n", { zone: "a" }),
        [],
        placed({ constraints: ["node.labels.zone==b"] }),
        "scheduling constraints not satisfied on 1 node",
        'node.labels.zone==b does not hold: node.labels.zone is "a"',
      ],
      [
        "asked for what no node has",
        aNode("n"),
        [],
        placed({ constraints: ["rack.unit!=b"] }),
        "scheduling constraints not satisfied on 1 node",
        "rack.unit!=b refers to an unknown node property",
      ],
      [
        "asked in broken words",
        aNode("n"),
        [],
        placed({ constraints: ["zone"] }),
        "scheduling constraints not satisfied on 1 node",
        'constraint expected one operator from ==, !=, but "zone" has none',
      ],
      [
        "of another kind",
        aNode("n"),
        [],
        placed({ platforms: [{ os: "linux", architecture: "arm64" }] }),
        "unsupported platform on 1 node",
        "the image is for linux/arm64, the node is linux/x86_64",
      ],
      [
        "full of this service",
        aNode("n"),
        [running("x")],
        placed({ maxReplicas: 1 }),
        "max replicas per node limit exceed",
        "it has 1 tasks of the service, at most 1 are allowed",
      ],
    ];
  test.each(cases)("reports the reason when it is %s", (_name, node, tasks, spec, all, one) => {
    const task = pending("t", { spec });
    const nodes = [view(node, tasks)];
    expect(schedule([task], nodes)).toMatchObject({
      placements: [],
      unplaced: [{ taskId: "t", error: `no suitable node (${all})` }],
    });
    const preassigned = schedule([{ ...task, nodeId: "n" }], nodes);
    expect(preassigned.unplaced).toMatchObject([{ taskId: "t", error: all }]);
    expect(explainNodes(task, nodes)).toMatchObject([{ nodeId: "n", fits: false, reason: one }]);
  });
});

test.each<[string, Task["spec"]]>([
  [
    "nothing is reserved on an overcommitted node",
    aTaskSpec({ reservations: { nanoCpus: 0, memoryBytes: 0 } }),
  ],
  [
    "its platform has another name",
    placed({ platforms: [{ os: "Linux", architecture: "amd64" }] }),
  ],
  [
    "one platform of several fits",
    placed({
      platforms: [
        { os: "windows", architecture: "" },
        { os: "", architecture: "" },
      ],
    }),
  ],
  ["its constraints hold", placed({ constraints: ["node.role==worker", "node.hostname==N"] })],
  ["there is room for one more", placed({ maxReplicas: 2 })],
])("a task goes to a node where %s", (_name, spec) => {
  const full = running("x", {
    spec: aTaskSpec({ reservations: { nanoCpus: 9e9, memoryBytes: 0 } }),
  });
  const { placements } = schedule([pending("t", { spec })], [view(aNode("n"), [full])]);
  expect(placements).toEqual([{ taskId: "t", nodeId: "n", genericResources: [] }]);
});

describe("the reason for an unplaced task", () => {
  test("says whether a node is blocked", () => {
    const conditions = [{ kind: "disk-full", effect: "block", message: "full" }] as const;
    const nodes = [view(aNode("a", { description: aDescription({ conditions }) }))];
    const reasonOf = (task: Task, views = nodes) => schedule([task], views).unplaced[0]?.reason;
    const kind = "no-suitable-node";
    expect(reasonOf(pending("t"))).toMatchObject({ kind, isNodeBlocked: true });
    expect(reasonOf(pending("t"), [])).toMatchObject({ kind, isNodeBlocked: false });
    expect(reasonOf(pending("t", { nodeId: "a" }))).toMatchObject({ kind: "node-blocked" });
  });

  test("counts each node under its first failing filter, most frequent first", () => {
    const big = aTaskSpec({
      reservations: { nanoCpus: 8e9, memoryBytes: 0 },
      placement: {
        constraints: ["node.labels.x==y"],
        spreadOver: [],
        maxReplicas: 0,
        platforms: [],
      },
    });
    const large = aDescription({ resources: { nanoCpus: 16e9, memoryBytes: 0 } });
    const nodes = [
      view(aNode("a", { state: "down" })),
      view(aNode("b", { description: large })),
      view(aNode("c", { description: large })),
      view(aNode("d")),
    ];
    const { unplaced } = schedule([pending("t", { spec: big })], nodes);
    expect(unplaced[0]?.error).toBe(
      "no suitable node (scheduling constraints not satisfied on 2 nodes; 1 node not available for new tasks; insufficient resources on 1 node)",
    );
  });

  test("is short if there are no nodes, and names a node that was removed", () => {
    const { unplaced } = schedule([pending("a"), pending("b", { nodeId: "gone" })], []);
    expect(unplaced).toMatchObject([
      { taskId: "b", error: "node gone is no longer in the cluster" },
      { taskId: "a", error: "no suitable node" },
    ]);
  });

  test("reflects the group's own earlier placements", () => {
    const spec = placed({ maxReplicas: 1 });
    const { placements, unplaced } = schedule(many(3, { spec }), [
      view(aNode("a")),
      view(aNode("b")),
    ]);
    expect(placements).toHaveLength(2);
    expect(unplaced).toMatchObject([
      { taskId: "t002", error: "no suitable node (max replicas per node limit exceed)" },
    ]);
  });
});

test("a host-mode port is used only once per node, even within a group, and is released when its task ends", () => {
  const port = { name: "", protocol: "tcp", target: 80, published: 8080, mode: "host" } as const;
  const hostPorts = [port];
  const other = { serviceId: "other", hostPorts };
  const nodes = [
    view(aNode("a"), [running("1", { ...other, desired: "shutdown" })]),
    view(aNode("b"), [running("2", { ...other, status: aStatus({ state: "failed" }) })]),
    view(aNode("c"), [running("3", { hostPorts: [{ ...port, protocol: "udp" }] })]),
  ];
  const { placements, unplaced } = schedule(many(3, { hostPorts }), nodes);
  expect(placements.map(({ nodeId }) => nodeId).sort()).toEqual(["b", "c"]);
  expect(unplaced[0]?.error).toBe("no suitable node (host-mode port already in use on 3 nodes)");
  const anyNumber = [{ ...port, published: 0 }];
  expect(schedule(many(6, { hostPorts: anyNumber }), nodes).unplaced).toEqual([]);
});

describe("ranking", () => {
  test("prefers fewer tasks of the service, then fewer tasks in total, then the lower ID", () => {
    const other = { serviceId: "other" };
    const nodes = [
      view(aNode("a"), [running("1")]),
      view(aNode("b"), [running("2", other), running("3", other)]),
      view(aNode("c"), [running("4", other)]),
      view(aNode("d"), [running("5", other)]),
    ];
    const { placements } = schedule(many(5), nodes);
    expect(placements.map((p) => p.nodeId)).toEqual(["c", "d", "b", "a", "c"]);
  });

  test("ignores tasks that have ended or are stopping, but keeps their reservations until they end", () => {
    const spec = aTaskSpec({ reservations: { nanoCpus: 1e9, memoryBytes: 0 } });
    const at = (state: Task["status"]["state"], desired: Task["desired"]): Task =>
      running("x", { spec, status: aStatus({ state }), desired });
    const cases: readonly (readonly [Task, number, number])[] = [
      [at("assigned", "running"), 1, 3e9],
      [at("running", "running"), 1, 3e9],
      [at("running", "shutdown"), 0, 3e9],
      [at("running", "remove"), 0, 3e9],
      [at("ready", "ready"), 1, 3e9],
      [at("complete", "running"), 0, 4e9],
      [at("failed", "running"), 0, 4e9],
      [at("pending", "running"), 0, 4e9],
      [at("orphaned", "running"), 0, 4e9],
    ];
    for (const [task, active, free] of cases) {
      const { activeTasks, tasksByService, free: left } = view(aNode("n"), [task]);
      expect([activeTasks, tasksByService.get("service") ?? 0, left.nanoCpus]).toEqual([
        active,
        active,
        free,
      ]);
    }
  });

  test.each<[string, number, number, number, string]>([
    ["four failures say nothing", 4, 1000, 1, "a"],
    ["five send tasks elsewhere", 5, 1000, 1, "b"],
    ["five of another spec say nothing", 5, 1000, 2, "a"],
    ["five that are five minutes old are forgotten", 5, failureWindowMs, 1, "a"],
  ])("with failures on a node: %s", (_name, failures, ageMs, specVersion, expected) => {
    const appliedAt = instant(now - ageMs);
    const failed = Array.from({ length: failures }, (_, i) => {
      const status = aStatus({ state: i % 2 === 0 ? "failed" : "rejected", appliedAt });
      return aTask(`f${i}`, { nodeId: "a", status, specVersion });
    });
    const nodes = [view(aNode("a"), failed), view(aNode("b"), [running("x")])];
    expect(schedule([pending("t")], nodes).placements[0]?.nodeId).toBe(expected);
  });

  test("is explained for each node, excluding the task itself", () => {
    const nodes = [
      view(aNode("a"), [running("1")]),
      view(aNode("b")),
      view(aNode("c", { state: "down" })),
    ];
    expect(explainNodes(pending("t"), nodes).map((v) => [v.nodeId, v.filter, v.reason])).toEqual([
      ["b", null, "fits, rank 1 of 2: 0 other tasks of this service, 0 other tasks in all"],
      ["a", null, "fits, rank 2 of 2: 1 other tasks of this service, 1 other tasks in all"],
      ["c", "ready", "it is down"],
    ]);
  });
});

describe("preferences", () => {
  const spread = (...over: string[]): Task["spec"] => placed({ spreadOver: over });
  const zones = (text: string): NodeView[] =>
    [...text].map((zone, i) => view(labelled(`n${i}`, zone === "-" ? {} : { zone })));

  test.each<[string, string, number, number[]]>([
    ["zones share alike, however many nodes they have", "abbb", 6, [3, 1, 1, 1]],
    ["no label is a zone of its own", "a-b", 6, [2, 2, 2]],
    ["what does not divide differs by one", "ab", 5, [3, 2]],
  ])("%s", (_name, nodes, tasks, expected) => {
    expect(counts(many(tasks, { spec: spread("node.labels.zone") }), zones(nodes))).toEqual(
      expected,
    );
  });

  test("count existing tasks, including those on unavailable nodes", () => {
    const closed = labelled("n0", { zone: "a" });
    const nodes = [
      view({ ...closed, state: "down" }, [running("1"), running("2")]),
      view(labelled("n1", { zone: "a" })),
      view(labelled("n2", { zone: "b" })),
    ];
    expect(counts(many(4, { spec: spread("node.labels.zone") }), nodes)).toEqual([0, 1, 3]);
  });

  test("skip a full zone and balance the others", () => {
    const spec = placed({ spreadOver: ["node.labels.zone"], maxReplicas: 2 });
    expect(counts(many(8, { spec }), zones("abbbb"))).toEqual([2, 2, 2, 1, 1]);
  });

  test("nest in order, and unknown ones are ignored", () => {
    const node = (id: string, dc: string, rack: string): NodeView =>
      view(labelled(id, { dc, rack }));
    const nodes = [
      node("a", "1", "x"),
      node("b", "1", "x"),
      node("c", "1", "y"),
      node("d", "2", "x"),
    ];
    const spec = spread("node.labels.dc", "something", "node.labels.rack");
    expect(counts(many(8, { spec }), nodes)).toEqual([1, 1, 2, 4]);
  });

  test("read engine labels too", () => {
    const engine = (id: string, disk: string): NodeView =>
      view(aNode(id, { description: aDescription({ engineLabels: { disk } }) }));
    const nodes = [engine("a", "ssd"), engine("b", "ssd"), engine("c", "hdd")];
    expect(counts(many(4, { spec: spread("Engine.Labels.disk") }), nodes)).toEqual([1, 1, 2]);
  });

  test("do not send every single-task service to the same zone", () => {
    const spec = spread("node.labels.zone");
    const services = ["s0", "s1", "s2", "s3"].map((serviceId, i) =>
      pending(`t${i}`, { serviceId, spec }),
    );
    expect(counts(services, zones("ab"))).toEqual([2, 2]);
  });
});

describe("arbitrary tasks and nodes", () => {
  const nodeArb = fc.record({
    ready: fc.boolean(),
    cpus: fc.integer({ min: 0, max: 6 }),
    zone: fc.constantFrom("a", "b", "c", ""),
    already: fc.nat(4),
  });
  const groupArb = fc.record({
    count: fc.nat(12),
    cpus: fc.nat(3),
    max: fc.nat(3),
    constraint: fc.option(fc.constantFrom("node.labels.zone==a", "node.labels.zone!=b")),
    spread: fc.boolean(),
  });

  test("every task that fits is placed deterministically on a node that passes all filters", async () => {
    await fc.assert(
      fc.property(
        fc.array(nodeArb, { maxLength: 8 }),
        fc.array(groupArb, { maxLength: 4 }),
        (ns, gs) => {
          const rows = ns.map(({ ready, cpus, zone }, i) => ({
            ...labelled(`n${i}`, zone === "" ? {} : { zone }),
            state: ready ? ("ready" as const) : ("down" as const),
            description: aDescription({ resources: { nanoCpus: cpus * 1e9, memoryBytes: 0 } }),
          }));
          const nodes = rows.map((row, i) => {
            const existing = Array.from({ length: ns[i]?.already ?? 0 }, (_, k) =>
              running(`${row.id}-${k}`, { serviceId: `s${k % 2}`, nodeId: row.id }),
            );
            return view(row, existing);
          });
          const tasks = gs.flatMap(({ count, cpus, max, constraint, spread }, g) => {
            const spec = {
              ...placed({
                constraints: constraint === null ? [] : [constraint],
                maxReplicas: max,
                spreadOver: spread ? ["node.labels.zone"] : [],
              }),
              reservations: { nanoCpus: cpus * 1e9, memoryBytes: 0 },
            };
            return Array.from({ length: count }, (_, i) =>
              pending(`${g}-${i}`, { serviceId: `s${g}`, spec }),
            );
          });
          const { placements, unplaced } = schedule(tasks, nodes);
          expect(schedule(tasks, nodes)).toEqual(expect.objectContaining({ placements, unplaced }));
          expect([...placements, ...unplaced].map((p) => p.taskId).sort()).toEqual(
            tasks.map((t) => t.id).sort(),
          );
          const byId = new Map(tasks.map((task) => [task.id, task]));
          for (const node of nodes) {
            const here = placements.flatMap((p) =>
              p.nodeId === node.node.id ? (byId.get(p.taskId) ?? []) : [],
            );
            if (here.length > 0) expect(node.node.state).toBe("ready");
            const used = here.reduce(
              (sum, task) => sum + (task.spec.reservations?.nanoCpus ?? 0),
              0,
            );
            if (used > 0) expect(used).toBeLessThanOrEqual(node.free.nanoCpus);
            for (const task of here) {
              const same = here.filter((t) => t.serviceId === task.serviceId).length;
              const before = node.tasksByService.get(task.serviceId) ?? 0;
              const max = task.spec.placement?.maxReplicas ?? 0;
              if (max > 0) expect(same + before).toBeLessThanOrEqual(max);
              const zone = node.node.spec.labels["zone"] ?? "";
              const [constraint] = task.spec.placement?.constraints ?? [];
              if (constraint === "node.labels.zone==a") expect(zone).toBe("a");
              if (constraint === "node.labels.zone!=b") expect(zone).not.toBe("b");
            }
          }
          // The remaining tasks fit nowhere, so a second round must not place any more.
          const after = nodes.map((n) => {
            const given = placements.flatMap((p) => {
              const task = p.nodeId === n.node.id ? byId.get(p.taskId) : undefined;
              return task === undefined
                ? []
                : [{ ...task, nodeId: p.nodeId, status: aStatus({ state: "assigned" }) }];
            });
            const existing = Array.from({ length: n.activeTasks }, (_, k) =>
              running(`${n.node.id}-${k}`, { serviceId: `s${k % 2}`, nodeId: n.node.id }),
            );
            return view(n.node, [...existing, ...given]);
          });
          const left = unplaced.flatMap(({ taskId }) => byId.get(taskId) ?? []);
          expect(schedule(left, after).placements).toEqual([]);
        },
      ),
    );
  });

  test("task counts on identical nodes differ by at most one", async () => {
    const shape = fc.tuple(
      fc.integer({ min: 1, max: 12 }),
      fc.nat(60),
      fc.integer({ min: 1, max: 5 }),
    );
    await fc.assert(
      fc.property(shape, ([nodeCount, taskCount, services]) => {
        const nodes = Array.from({ length: nodeCount }, (_, i) => view(aNode(`n${i}`)));
        const tasks = many(taskCount).map((task, i) => ({
          ...task,
          serviceId: `s${i % services}`,
        }));
        for (const subset of [
          tasks,
          ...Array.from({ length: services }, (_, s) =>
            tasks.filter((t) => t.serviceId === `s${s}`),
          ),
        ]) {
          const { placements } = schedule(tasks, nodes);
          const ids = new Set(subset.map((t) => t.id));
          const given = nodes.map(
            (n) => placements.filter((p) => p.nodeId === n.node.id && ids.has(p.taskId)).length,
          );
          expect(Math.max(...given) - Math.min(...given)).toBeLessThanOrEqual(1);
        }
      }),
    );
  });
});

test("20,000 tasks of 20 services are spread evenly over 1,000 nodes", () => {
  const nodes = Array.from({ length: 1000 }, (_, i) => view(aNode(`n${i}`)));
  const tasks = Array.from({ length: 20_000 }, (_, i) =>
    pending(`t${i}`, { serviceId: `s${i % 20}` }),
  );
  const { placements } = schedule(tasks, nodes);
  const given = new Map<string, number>();
  for (const { nodeId } of placements) given.set(nodeId, (given.get(nodeId) ?? 0) + 1);
  expect(new Set(given.values())).toEqual(new Set([20]));
});

describe("generic resources", () => {
  const spec = aTaskSpec({ genericReservations: [{ kind: "gpu", value: 1 }] });
  const given = (genericResources: readonly GenericResource[], tasks: readonly Task[]) => {
    const node = aNode("n", { description: aDescription({ genericResources }) });
    return schedule(many(3, { spec }), [view(node, tasks)]);
  };

  test("each named resource is assigned to one task", () => {
    const { placements, unplaced } = given(gpus("a", "b", "c"), [
      running("x", { genericResources: gpus("b") }),
      running("over", { genericResources: gpus("c"), status: aStatus({ state: "failed" }) }),
    ]);
    expect(placements.map(({ genericResources }) => genericResources)).toEqual([
      gpus("a"),
      gpus("c"),
    ]);
    expect(unplaced[0]?.error).toBe("no suitable node (insufficient resources on 1 node)");
  });

  test("counted resources are assigned by amount", () => {
    const counted = (value: number) => [{ kind: "gpu", value, name: null }] as const;
    const { placements, unplaced } = given(counted(4), [
      running("x", { genericResources: counted(2) }),
    ]);
    expect(placements.map(({ genericResources }) => genericResources)).toEqual([
      counted(1),
      counted(1),
    ]);
    expect(unplaced).toHaveLength(1);
  });
});

describe("services with affinity rules", () => {
  const of = (name: string, labels: Record<string, string> = {}): Partial<Task> => ({
    serviceId: name,
    serviceName: name,
    serviceLabels: labels,
  });
  const nodes = [
    view(aNode("a"), [running("db", { ...of("db"), nodeId: "a" })]),
    view(aNode("b"), [
      running("secret", { ...of("vault", { "shoal.anti-affinity": "web" }), nodeId: "b" }),
    ]),
    view(aNode("c")),
  ];

  test.each<[string, Partial<Task>, number[]]>([
    ["near another go where that one is", of("api", { "shoal.affinity": "DB" }), [3, 0, 0]],
    [
      "apart from another go elsewhere",
      of("api", { "shoal.anti-affinity": "db, vault" }),
      [0, 0, 3],
    ],
    ["from which another is to be apart do, too", of("web"), [1, 0, 2]],
    ["apart from themselves go one to a node", of("x", { "shoal.anti-affinity": "x" }), [1, 1, 1]],
  ])("%s", (_name, over, wanted) => {
    expect(counts(many(3, over), nodes)).toEqual(wanted);
  });

  test("are placed after the services that they have affinity with", () => {
    const waiting = [
      pending("1", of("web", { "shoal.affinity": "api" })),
      pending("2", of("api", { "shoal.affinity": "cache" })),
      pending("3", of("cache")),
    ];
    const { placements } = schedule(waiting, nodes);
    expect(placements.map(({ nodeId }) => nodeId)).toEqual(["c", "c", "c"]);
  });

  const earlier = (index: number) => Array.from({ length: index }, (_, other) => other);
  test.each<[string, number, (index: number) => number[], number]>([
    ["names all earlier ones", 60, earlier, 60],
    ["names all others", 30, (index) => earlier(30).filter((other) => other !== index), 0],
  ])("are scheduled if each %s, with %i services", (_name, count, required, wanted) => {
    const waiting = Array.from({ length: count }, (_, index) => {
      const names = required(index).map((other) => `s${other}`);
      const labels = names.length === 0 ? {} : { "shoal.affinity": names.join(",") };
      return pending(`t${index}`, of(`s${index}`, labels));
    });
    const { placements, unplaced } = schedule(waiting.reverse(), nodes);
    expect([placements.length, unplaced.length]).toEqual([wanted, count - wanted]);
  });

  test("report which rule is not met", () => {
    const task = pending("t", of("api", { "shoal.affinity": "cache" }));
    expect(schedule([task], nodes).unplaced[0]?.error).toBe(
      "no suitable node (service affinity not satisfied on 3 nodes)",
    );
    expect(explainNodes(task, nodes)[0]?.reason).toBe("it has no task of cache");
  });
});

test("a bin-packed service fills the fullest node that has room, then the next", () => {
  const cpus = (count: number) =>
    aTaskSpec({ reservations: { nanoCpus: count * 1e9, memoryBytes: 0 } });
  const nodes = [
    view(aNode("a")),
    view(aNode("b"), [running("x", { nodeId: "b", spec: cpus(2) })]),
    view(aNode("c"), [running("y", { nodeId: "c", spec: cpus(4) })]),
  ];
  const serviceLabels = { "shoal.placement": "binpack" };
  expect(counts(many(3, { spec: cpus(1), serviceLabels }), nodes)).toEqual([1, 2, 0]);
});
