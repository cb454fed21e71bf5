import { expect, test } from "vitest";
import { controlFeatures } from "../features/control-features.ts";
import type { Node } from "../model/node.ts";
import type { Service, ServiceSpec } from "../model/service.ts";
import { aCluster, aNetwork, aNode, aService, aTask, instant } from "../model/testing/rows.ts";
import { createStore } from "../store/store.ts";
import type { StoreSnapshot, View } from "../store/types.ts";
import { createService, updateService } from "./control/services.ts";
import { nodesMax, requireRoomForNode, sizeWarnings } from "./swarm-size.ts";
import { createTestRandom } from "./testing/random.ts";
import { testServiceSpec } from "./testing/rows.ts";

function createView(tables: StoreSnapshot["tables"]): View {
  const store = createStore(controlFeatures);
  store.load({ index: 1, tables: { clusters: [aCluster()], ...tables } });
  return store.view();
}

const createNodes = (length: number): Node[] => Array.from({ length }, (_, at) => aNode(`n${at}`));

/** Each task takes a little more than 100 kB. */
function largeSpec(name: string, replicas: number, labels = {}): ServiceSpec {
  const mode = { kind: "replicated", replicas } as const;
  return testServiceSpec({ name, mode, labels: { large: "x".repeat(100_000), ...labels } });
}

test("a service is refused if the tasks of all services would be too large", () => {
  const view = createView({ services: [aService("a", { spec: largeSpec("a", 10_000) })] });
  const create = (spec: ServiceSpec) => createService(view, spec, createTestRandom(), instant(1));
  expect(create(largeSpec("b", 8_000)).group).toHaveLength(1);
  const refusal = /service b does not fit into the swarm: .* at most 1800 MiB are allowed/;
  expect(() => create(largeSpec("b", 9_000))).toThrow(refusal);
  expect(() =>
    create(largeSpec("b", 1, { "shoal.scale": "1-9000", "shoal.scale.cpu": "0.5" })),
  ).toThrow(refusal);
});

test("a swarm has room for 1,000,000 tasks with a small spec", () => {
  const spec = (name: string) =>
    testServiceSpec({ name, mode: { kind: "replicated", replicas: 100_000 } });
  const create = (existing: number) => {
    const services = Array.from({ length: existing }, (_, at) =>
      aService(`s${at}`, { spec: spec(`s${at}`) }),
    );
    return createService(createView({ services }), spec("last"), createTestRandom(), instant(1));
  };
  expect(create(9).group).toHaveLength(1);
  expect(() => create(19)).toThrow("at most 1800 MiB are allowed");
});

test("a service that is already too large can shrink, but not grow", () => {
  const service: Service = aService("a", { spec: largeSpec("a", 30_000) });
  const view = createView({ services: [service] });
  const scale = (replicas: number) =>
    updateService(view, "a", service.meta.version, largeSpec("a", replicas), instant(1));
  expect(scale(29_000).group).toHaveLength(1);
  expect(() => scale(30_001)).toThrow("does not fit into the swarm");
});

test("a node cannot join a full swarm", () => {
  const withNodes = (size: number) => ({ table: () => ({ size }) }) as unknown as View;
  expect(() => requireRoomForNode(withNodes(nodesMax - 1))).not.toThrow();
  expect(() => requireRoomForNode(withNodes(nodesMax))).toThrow("the swarm has 15000 nodes");
});

test("docker info warns about a heap, a store and an ingress network that are too small", () => {
  const { spec } = aNetwork("ingress");
  const networks = [
    aNetwork("ingress", { spec: { ...spec, ingress: true }, subnet: "10.0.0.0/29" }),
  ];
  const tasks = Array.from({ length: 200 }, (_, at) => aTask(`t${at}`, { serviceId: "a" }));
  const services = [aService("a", { spec: largeSpec("a", 1, { more: "x".repeat(10_000_000) }) })];
  expect(sizeWarnings(createView({ networks, tasks, nodes: createNodes(4) }), 2 ** 20)).toEqual([]);
  const view = createView({ networks, tasks, services, nodes: createNodes(5) });
  expect(sizeWarnings(view, 100_000)).toEqual([
    expect.stringContaining("200 tasks, including ended ones, take about 1927 MiB"),
    expect.stringContaining("can need 1 MiB of heap"),
    expect.stringContaining("10.0.0.0/29 has 5 addresses, and the swarm has 5 nodes"),
  ]);
});
