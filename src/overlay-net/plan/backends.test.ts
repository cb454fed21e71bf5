import { expect, test } from "vitest";
import type { NetworkPeer } from "../../wire/session.ts";
import { backendsByService, markSuspects, orderBackends } from "./backends.ts";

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
