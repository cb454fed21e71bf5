// Checks with the real controllers that no write of a spec resets the count that the leader decided.
import { expect, test } from "vitest";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Task } from "../../../model/task.ts";
import { updateRow } from "../../../store/actions.ts";
import { computeSpecUsage } from "../../access/control/quota-usage.ts";
import { noOptions, StackFixture } from "../../stacks/backend/testing/stack-fixture.ts";
import { getReplicas, withReplicas } from "./count.ts";

const name = "st_web";
const update = { rollback: false, registryAuthFrom: "spec" } as const;

function file(image: string, { range = "2-8", labels = "", deploy = "" } = {}): string {
  const all = `[shoal.scale=${range}, shoal.scale.cpu=0.5${labels}]`;
  return `services: {web: {image: ${image}, deploy: {labels: ${all}${deploy}}}}`;
}

/** Deploys `v1`, and lets the leader decide on 5 replicas. Tasks of the image `bad` fail. */
async function start(options: Parameters<typeof file>[1] = {}) {
  const swarm = new StackFixture();
  const end = ({ spec }: Task) =>
    spec.container.image.startsWith("bad") ? ({ afterMs: 0, state: "failed" } as const) : null;
  swarm.cluster.plan = { ...swarm.cluster.plan, end };
  const decide = async (replicas: number) => {
    const service = swarm.service(name);
    const spec = withReplicas(service.spec, replicas);
    swarm.cluster.proposer.commit([updateRow("services", service, { spec })]);
    await swarm.settle();
  };
  /** Returns the count and the image once the swarm has settled. */
  const state = async () => {
    await swarm.settle();
    const { spec } = swarm.service(name);
    expect(swarm.liveTasks().filter(({ isCanary }) => !isCanary)).toHaveLength(getReplicas(spec));
    return `${getReplicas(spec)} ${spec.task.container.image.replace(":latest", "")}`;
  };
  await swarm.deploy(file("v1", options));
  expect(await state()).toBe("2 v1");
  await decide(5);
  return { ...swarm.backend, swarm, decide, state };
}

test("a deployment keeps the count, shows no drift, and moves the count into a new range", async () => {
  const { swarm, state, stacks } = await start();
  const plan = await swarm.plan(file("v1", { deploy: ", replicas: 3" }));
  expect(plan.Services).toMatchObject([{ Action: "none", Changes: [], Warnings: [] }]);
  expect((await stacks.file("st", true)).File).not.toContain("replicas");
  await swarm.deploy(file("v2"));
  expect(await state()).toBe("5 v2");
  await swarm.deploy(file("v2", { range: "1-4" }));
  expect(await state()).toBe("4 v2");
  const fixed = await swarm.plan("services: {web: {image: v2}}");
  expect(fixed.Services[0]?.Warnings[0]?.Message).toContain("removes the label shoal.scale");
});

test("every kind of rollback keeps the count", async () => {
  const deploy = ", update_config: {failure_action: rollback}";
  const { swarm, decide, state, services, stacks } = await start({ deploy });
  await swarm.deploy(file("v2", { deploy }));
  await decide(6);
  await services.update(name, swarm.service(name).meta.version, null, {
    ...update,
    rollback: true,
  });
  expect(await state()).toBe("6 v1");
  await stacks.rollBackService(name, 2);
  expect(await state()).toBe("6 v2");
  await stacks.rollBack("st", 1, noOptions);
  expect(await state()).toBe("6 v1");
  swarm.cluster.plan = { ...swarm.cluster.plan, startMs: () => 1_000 };
  const { meta, spec } = swarm.service(name);
  const container = { ...spec.task.container, image: "bad" };
  await services.update(name, meta.version, { ...spec, task: { ...spec.task, container } }, update);
  await decide(7);
  expect(await state()).toBe("7 v1");
});

test("an abort of canaries restores the range, and keeps the count within it", async () => {
  const labels = ", shoal.canary=1";
  const { swarm, decide, state, services } = await start({ labels });
  await swarm.deploy(file("v2", { labels, range: "2-12" }));
  await decide(10);
  expect(swarm.service(name).canary?.phase).toBe("holding");
  await services.controlRollout(name, "abort");
  expect(await state()).toBe("8 v1");
});

test("a written count causes a warning, whose advice holds that count", async () => {
  const { swarm, state, services } = await start();
  const write = (change: (spec: ServiceSpec) => ServiceSpec, options = {}) => {
    const { meta, spec } = swarm.service(name);
    return services.update(name, meta.version, change(spec), { ...update, ...options });
  };
  const { warnings } = await write((spec) => withReplicas(spec, 3));
  expect(warnings).toEqual([expect.stringContaining("the replica count 3 was not applied")]);
  expect((await write((spec) => withReplicas(spec, 1), { omitsReplicas: true })).warnings).toEqual(
    [],
  );
  expect(await state()).toBe("5 v1");
  const [, range = ""] = /--label-add shoal.scale=(\S+) st_web"/.exec(warnings[0] ?? "") ?? [];
  await write((spec) => ({ ...spec, labels: { ...spec.labels, "shoal.scale": range } }));
  expect(await state()).toBe("3 v1");
});

test("a decision does not make a user's update out of sequence, even after a rollback", async () => {
  const { swarm, decide, state, services, stacks } = await start();
  await swarm.deploy(file("v2"));
  await stacks.rollBackService(name, 1);
  await swarm.settle();
  const { meta, spec } = swarm.service(name);
  await decide(6);
  await services.update(name, meta.version, spec, update);
  expect(await state()).toBe("6 v1");
});

test("a quota counts the maximum, and the canaries of the maximum", async () => {
  const { swarm } = await start({ labels: ", shoal.canary=50%" });
  expect(computeSpecUsage(swarm.cluster.store.view(), [swarm.service("st_web")]).tasks).toBe(8 + 4);
});
