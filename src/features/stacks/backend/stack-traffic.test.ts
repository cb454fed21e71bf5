/** Checks the warnings and verdicts about clients that cannot reach a service, and follows their advice. */
import { expect, test } from "vitest";
import { findTaskByContainer } from "../../../manager/control/task-containers.ts";
import { StackFixture } from "./testing/stack-fixture.ts";

const routed = "traefik.enable=true, traefik.http.services.a.loadbalancer.server.port=8000";

/** The network `proxy` separates stacks. */
const file = (webLabels: string, dbLabels = "") => `services:
  web: {image: a, networks: [default, proxy], deploy: {labels: [${webLabels}]}}
  db: {image: a, deploy: {labels: [${dbLabels}]}}
  cron: {image: a}
networks: {proxy: {labels: [shoal.policy=stack]}}`;

async function start(...flags: string[]) {
  const swarm = new StackFixture();
  await swarm.deploy(file(""));
  const { spec } = swarm.service("st_web");
  const container = { ...spec.task.container, args: ["--providers.swarm", ...flags] };
  const networks = spec.task.networks.slice(1).map((network) => ({ ...network, aliases: [] }));
  await swarm.backend.services.create({
    ...spec,
    name: "edge_traefik",
    labels: { "shoal.api": "discover" },
    task: { ...spec.task, container, networks },
  });
  const verdict = async () => {
    const { id } = swarm.service("st_web");
    return (await swarm.backend.services.health(id)).get(id);
  };
  const reaches = async (source: string, target: string) =>
    (await swarm.backend.networks.reach(source, target, null)).isAllowed;
  return { swarm, verdict, reaches };
}

test("a refused proxy is reported with a label that keeps the service open to its stack", async () => {
  const { swarm, verdict, reaches } = await start();
  const label = "shoal.allow-from=edge_traefik:8000,st_*";
  const expected = [expect.stringContaining(`proxy edge_traefik; set the label ${label}`)];
  expect((await swarm.plan(file(routed))).Warnings).toEqual(expected);
  expect((await swarm.deploy(file(routed))).Warnings).toEqual(expected);
  expect(await verdict()).toMatchObject({
    state: "unreachable",
    advice: expect.stringContaining(label),
  });
  expect((await swarm.deploy(file(`${routed}, "${label}"`))).Warnings).toEqual([]);
  expect(await verdict()).toMatchObject({ state: "healthy", summary: "1 of 1 tasks running" });
  expect([await reaches("edge_traefik", "st_web"), await reaches("st_db", "st_web")]).toEqual([
    true,
    true,
  ]);
  expect(
    (await swarm.plan(file(`${routed}, "shoal.allow-from=edge_traefik:80,st_*"`))).Warnings,
  ).toEqual([expect.stringContaining("add edge_traefik:8000 to the label")]);
});

test("a label that cuts a service off from its stack is reported once, by every way of setting it", async () => {
  const { swarm, verdict } = await start();
  const warning = expect.stringMatching(
    /also refuses st_cron, st_db of the same stack.* add st_\*/,
  );
  const proxyOnly = file(`${routed}, shoal.allow-from=edge_traefik:8000`);
  expect((await swarm.plan(proxyOnly)).Warnings).toEqual([warning]);
  const { meta, spec } = swarm.service("st_web");
  const next = { ...spec, labels: { ...spec.labels, "shoal.allow-from": "edge_traefik:8000" } };
  const options = { rollback: false, registryAuthFrom: "spec" } as const;
  const { warnings } = await swarm.backend.services.update("st_web", meta.version, next, options);
  expect(warnings).toEqual([warning]);
  expect((await swarm.deploy(proxyOnly)).Warnings).toEqual([]);
  expect((await verdict())?.summary).toContain("refuses the rest of its stack (st_cron, st_db)");
});

test("allow-from accepts the short name of a service, but only in the same stack", async () => {
  const { swarm, reaches } = await start();
  await swarm.deploy(file("shoal.allow-from=traefik", "shoal.allow-from=web"));
  expect([
    await reaches("st_web", "st_db"),
    await reaches("st_cron", "st_db"),
    await reaches("edge_traefik", "st_web"),
  ]).toEqual([true, false, false]);
});

test.for([
  [[], 1],
  [["--serversTransport.maxIdleConnsPerHost=-1"], 0],
] as const)("canaries behind a proxy with the flags %j get %i warnings", async ([flags, count]) => {
  const { swarm } = await start(...flags);
  const labels = `${routed}, traefik.swarm.lbswarm=true, shoal.canary=1, "shoal.allow-from=edge_traefik,st_*"`;
  expect((await swarm.plan(file(labels))).Warnings).toEqual(
    Array(count).fill(expect.stringContaining("reuses its connections")),
  );
});

test("the slots 1 to 3 name the three tasks after every blue-green update", async () => {
  const swarm = new StackFixture();
  for (const image of ["a", "b", "c"]) {
    await swarm.deploy(
      `services: {web: {image: ${image}, deploy: {replicas: 3, labels: [shoal.canary=100%]}}}`,
    );
    if (image !== "a") await swarm.backend.stacks.promote("st");
    await swarm.settle();
    const view = swarm.cluster.store.view();
    const named = [1, 2, 3].map((slot) => findTaskByContainer(view, `st_web.${slot}`));
    expect(named).toEqual(swarm.liveTasks().toSorted((a, b) => a.slot - b.slot));
  }
});
