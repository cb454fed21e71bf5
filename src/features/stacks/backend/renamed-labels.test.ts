/** Checks the labels that have an earlier name, through deployments on an in-memory swarm. */
import { expect, test } from "vitest";
import { requireManagerCandidate } from "../../../manager/common/feature-levels.ts";
import { serviceLabelWarnings } from "../../../manager/label-warnings.ts";
import { testDescription } from "../../../manager/testing/rows.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { allLabels, findLabel, readLabel } from "../../../model/labels.ts";
import { StackFixture } from "./testing/stack-fixture.ts";

const sleeping = "labels: [shoal.scale=0-1, LABELS]";
const scheduled = "mode: replicated-job, labels: ['shoal.schedule=0 3 1 1 *', LABELS]";
/** The earlier name, the current name, a value, another value, and the `deploy` key of the service. */
const cases = [
  ["shoal.timeout", "shoal.job.timeout", "1h", "2h", scheduled],
  ["shoal.sticky", "shoal.placement.sticky", "true", "false", "labels: [LABELS]"],
  ["shoal.restart.delay_max", "shoal.restart.max-delay", "1m", "2m", "labels: [LABELS]"],
  ["shoal.scale.idle", "shoal.sleep.after", "1h", "2h", sleeping],
  ["shoal.scale.ignore", "shoal.sleep.ignore", "192.0.2.0/24", "192.0.2.1", sleeping],
].map(([earlier = "", current = "", value = "", other = "", deploy = ""]) => ({
  earlier,
  current,
  value,
  other,
  file: (...labels: string[]) =>
    `services: {app: {image: a, deploy: {${deploy.replace("LABELS", labels.join(", "))}}}}`,
}));

test("every label with an earlier name has a case", () => {
  expect(allLabels.flatMap(({ key, renamed }) => (renamed ? [[renamed.from, key]] : []))).toEqual(
    cases.map(({ earlier, current }) => [earlier, current]),
  );
});

test.for(cases)(
  "$earlier is stored as it is, and a change to $current replaces no task",
  async ({ earlier, current, value, file }) => {
    const swarm = new StackFixture();
    const definition = findLabel(current);
    if (definition === undefined) throw new Error(`${current} is unknown`);
    const observe = () => {
      const { spec, job } = swarm.service("st_app");
      return {
        value: readLabel(definition, spec.labels),
        warnings: serviceLabelWarnings(swarm.cluster.store.view(), spec),
        tasks: swarm.liveTasks().map(({ id }) => id),
        run: job?.iteration,
      };
    };
    const storedNames = () =>
      [earlier, current].filter((key) => key in swarm.service("st_app").spec.labels);

    await swarm.deploy(file(`${earlier}=${value}`));
    const before = observe();
    expect(before).toMatchObject({ value: definition.parser.parse(value), warnings: [] });
    expect(before.tasks).toHaveLength(before.run === undefined ? 1 : 0);
    for (const names of [[earlier], [earlier, current], [current], [earlier]]) {
      await swarm.deploy(file(...names.map((name) => `${name}=${value}`)));
      expect(storedNames()).toEqual(names);
      expect(observe()).toEqual(before);
    }
  },
);

test.for(cases)(
  "$earlier and $current with different values are refused",
  async ({ earlier, current, value, other, file }) => {
    const deployment = new StackFixture().deploy(
      file(`${earlier}=${value}`, `${current}=${other}`),
    );
    await expect(deployment).rejects.toThrow(
      `invalid label ${current}=${other}: ${earlier} is the earlier name of this label and has another value; remove ${earlier}`,
    );
  },
);

test.for(cases)(
  "$current is refused while a manager knows only $earlier",
  async ({ earlier, current, value, file }) => {
    const swarm = new StackFixture();
    swarm.cluster.setNode("n1", {
      manager: { raftId: "1", address: "192.0.2.1:2377" },
      description: testDescription({ hostname: "n1", featureLevel: featureLevels.scaling }),
    });
    await expect(swarm.deploy(file(`${current}=${value}`))).rejects.toThrow(
      `manager n1 runs an earlier release that does not support the label ${current}; upgrade it first, or use the earlier name ${earlier}`,
    );
    await swarm.deploy(file(`${earlier}=${value}`));
    const { spec } = swarm.service("st_app");
    expect(serviceLabelWarnings(swarm.cluster.store.view(), spec)).toEqual([]);
  },
);

test.for(cases)(
  "a node that does not know $current cannot become a manager while a service uses it",
  async ({ earlier, current, value, file }) => {
    const swarm = new StackFixture();
    const promote = () =>
      requireManagerCandidate(swarm.cluster.store.view(), featureLevels.scaling, "old");
    await swarm.deploy(file(`${earlier}=${value}`));
    expect(promote).not.toThrow("the label");
    await swarm.deploy(file(`${current}=${value}`));
    expect(promote).toThrow(`does not support the label ${current}, which this swarm uses`);
  },
);

test("an error quotes the name that the user wrote", async () => {
  const file = "services: {app: {image: a, deploy: {labels: [shoal.timeout=1h]}}}";
  await expect(new StackFixture().deploy(file)).rejects.toThrow("invalid label shoal.timeout=1h");
});
