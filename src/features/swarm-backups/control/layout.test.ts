import { expect, test } from "vitest";
import type { InstantMs } from "../../../lib/clock.ts";
import type { Labels } from "../../../model/stored.ts";
import { constrained, createCluster, spec } from "../../volumes/control/testing/volume-cluster.ts";
import { testVolumeMount } from "../../volumes/control/testing/volume-fixture.ts";
import type { TargetServer } from "../model/plan.ts";
import { findRolesWithWorkers, planLayout } from "./layout.ts";

const gib = 1024 ** 3;

function server(hostname: string, freeGib: number, reachesRepository = true): TargetServer {
  return {
    hostname,
    address: "10.0.0.1",
    role: "manager",
    freeBytes: freeGib * gib,
    reachesRepository,
  };
}

/** Each service is a list of its volumes, which have 4 GiB each, and its constraint. */
function plan(
  servers: readonly TargetServer[],
  services: readonly (readonly [volumes: string, constraint?: string])[],
  nodeLabels: Readonly<Record<string, Labels>> = {},
  imageBytes = 0,
) {
  const { fixture } = createCluster();
  for (const [id, labels] of Object.entries(nodeLabels)) {
    fixture.setNode(id, { spec: { ...fixture.node(id).spec, labels } });
  }
  for (const [names, constraint] of services) {
    const base = spec(
      names.split(" ").map((name) => testVolumeMount(name, {})),
      { name: names },
    );
    fixture.createService(names, constraint === undefined ? base : constrained(base, constraint));
  }
  const snapshot = { id: "a", time: 0 as InstantMs, sizeBytes: 4 * gib, mode: "pause" };
  const names = new Set(services.flatMap(([text]) => text.split(" ")));
  const volumes = [...names].map((name) => ({ name, secretId: "s", snapshot }));
  const layout = planLayout(fixture.store.view(), servers, volumes, imageBytes);
  return {
    ...layout,
    places: Object.fromEntries(layout.volumes.map((one) => [one.name, one.hostname])),
  };
}

test("volumes spread by room, and those that tasks link stay together", () => {
  const { places, problems } = plan([server("a", 10), server("b", 14)], [["x"], ["p q"], ["q r"]]);
  expect([places, problems]).toEqual([{ p: "b", q: "b", r: "b", x: "a" }, []]);
});

test("a volume follows the labels of its lost node, and a namesake keeps all of its own", () => {
  const labels = {
    n1: { db: "1", "shoal.zone": "x" },
    n2: { db: "2", "shoal.zone": "y" },
    n3: { db: "3" },
  };
  const layout = plan(
    [server("n2", 99), server("b", 10)],
    [
      ["x", "node.labels.db==1"],
      ["y", "node.labels.db==3"],
    ],
    labels,
  );
  expect(layout.nodeLabels).toEqual([
    { hostname: "n2", labels: labels.n2 },
    { hostname: "b", labels: { db: "1" } },
  ]);
  expect(layout.places).toEqual({ x: "b", y: null });
  expect(layout.warnings).toEqual([expect.stringContaining("service y (node.labels.db==3)")]);
});

test.each([
  ["volumes do not fit", [server("a", 6)], 0, /Volume y: the data needs 4096 MiB.*--without y/],
  [
    "images do not fit",
    [server("a", 6), server("b", 99)],
    3 * gib,
    /a has 6144 MiB free, and needs/,
  ],
  [
    "the room is on a server without the repository",
    [server("a", 6), server("b", 99, false)],
    0,
    /Volume y/,
  ],
])("it is a problem if %s", (_, servers, imageBytes, problem) => {
  expect(plan(servers, [["x"], ["y"]], {}, imageBytes).problems).toEqual([
    expect.stringMatching(problem),
  ]);
});

test.each([
  ["node.role==worker", "manager manager manager", "manager worker worker"],
  ["node.role==worker", "manager manager manager worker", undefined],
  ["node.role==worker", "manager", undefined],
  ["node.role==manager", "manager manager manager", undefined],
  ["node.labels.gone==1", "manager manager manager", undefined],
])("a service with %s changes the roles %s to %s", (constraint, roles, expected) => {
  const { fixture } = createCluster();
  fixture.createService("db", constrained(spec([]), constraint));
  const servers = roles.split(" ").map((role, index) => ({ ...server(`s${index}`, 9), role }));
  const changed = findRolesWithWorkers(fixture.store.view(), servers as TargetServer[]);
  expect(changed?.map(({ role }) => role).join(" ")).toBe(expected);
});
