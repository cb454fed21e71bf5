import { expect, test } from "vitest";
import type { NetworkPeer } from "../../wire/session.ts";
import {
  backendsByService,
  findOrigin,
  markSuspects,
  orderBackends,
  planBackends,
} from "./backends.ts";

const peers = [
  { serviceId: "web", nodeId: "n1", named: true },
  { serviceId: "web", nodeId: "n2", named: true },
  { serviceId: "web", nodeId: "n3", named: false },
] as NetworkPeer[];

test.each([
  [[], ["n1", "n2"]],
  [["n1"], ["n2"]],
  [
    ["n1", "n2"],
    ["n1", "n2"],
  ],
])("with the suspect nodes %j, a service's backends are on %j", (suspects, nodes) => {
  const backends = backendsByService(markSuspects(peers, new Set(suspects)));
  expect(backends.get("web")?.map(({ nodeId }) => nodeId)).toEqual(nodes);
});

test.each([
  [3, 1, 5],
  [10, 2, 50],
  [1, 4, 1],
  [200, 1, 99],
])("%i tasks and %i canaries with a share of %i%%", (stable, canaries, share) => {
  const tasks = Array.from({ length: stable + canaries }, (_, index) => ({
    address: `10.0.0.${index}`,
    ...(index < canaries && { isCanary: true }),
  })) as NetworkPeer[];
  const order = orderBackends(tasks, share);
  for (let start = 0; start < order.length; start += 100) {
    const run = order.slice(start, start + 100);
    expect(run.filter((peer) => peer.isCanary)).toHaveLength(share);
  }
  expect(new Set(order).size).toBe(
    Math.min(stable, (order.length / 100) * (100 - share)) + canaries,
  );
});

test.each([
  [0, [true, false], [false]],
  [100, [true, false], [true]],
  [0, [true], []],
  [5, [true], [true]],
  [100, [false], [false]],
])("with a share of %i%%, the tasks with the canary flags %j give %j", (share, flags, expected) => {
  const tasks = flags.map((isCanary, index) => ({ address: `10.0.0.${index}`, isCanary }));
  const order = orderBackends(tasks as NetworkPeer[], share);
  expect(order.map((peer) => peer.isCanary)).toEqual(expected);
});

/** The first letter of a node's ID is its zone, and `x` is none. `*` marks a canary. */
function planNearest(nodeId: string, tasks: string, suspects: string[], canaryShare?: number) {
  const all = [nodeId, ...tasks.split(" ")].map((name, index) => ({
    serviceId: index === 0 ? "client" : "web",
    nodeId: name.slice(0, 2),
    address: name,
    named: true,
    ...(name[0] !== "x" && { zone: name[0] }),
    ...(name.endsWith("*") && { isCanary: true }),
  })) as NetworkPeer[];
  const backends = backendsByService(markSuspects(all, new Set(suspects))).get("web") ?? [];
  const share = canaryShare === undefined ? {} : { canaryShare };
  const entries = planBackends(
    backends,
    { prefersNearest: true, ...share },
    findOrigin(all, nodeId),
  );
  return entries.map(({ address }) => address);
}

test.each([
  ["a1", "a1 a2 b1", [], ["a1"]],
  ["a1", "a2 a3 b1 x1", [], ["a2", "a3"]],
  ["a1", "a2 b1 c1", ["a2"], ["b1", "c1"]],
  ["a1", "a2 b1", ["a2", "b1"], ["a2", "b1"]],
  ["x1", "a1 x2", [], ["a1", "x2"]],
])(
  "from %s, with tasks on %s and the suspects %j, the nearest are %j",
  (node, tasks, suspects, nearest) => {
    expect(planNearest(node, tasks, suspects)).toEqual(nearest);
  },
);

test.each([
  ["a1 a2 b1 b2*", 10, { a1: 90, "b2*": 10 }],
  ["a1* a2 b1 b2", undefined, { "a1*": 25, a2: 75 }],
  ["a1* b1", 0, { b1: 100 }],
  ["a1 a2* b1*", 100, { "a2*": 100 }],
])("with the tasks %s and the share %s, canaries keep their share", (tasks, share, percentages) => {
  const entries = planNearest("a1", tasks, [], share);
  const percentage = (name: string) =>
    (100 * entries.filter((entry) => entry === name).length) / entries.length;
  expect(Object.fromEntries(entries.map((name) => [name, percentage(name)]))).toEqual(percentages);
});
