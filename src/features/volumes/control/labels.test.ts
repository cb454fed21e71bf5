import { expect, test } from "vitest";
import { lookUp } from "../../../manager/common/lookup.ts";
import { swarmLabelWarnings } from "../../../manager/label-warnings.ts";
import type { Labels } from "../../../model/stored.ts";
import { removeRow } from "../../../store/actions.ts";
import { volumeAssignments } from "./assignments.ts";
import { labelChangeWarnings } from "./protection-warnings.ts";
import { createCluster, follow, spec } from "./testing/volume-cluster.ts";
import { testVolumeMount } from "./testing/volume-fixture.ts";

const backup = { ...follow, "shoal.backup": "offsite", "shoal.backup.keep": "2" };
const declare = (name: string, labels: Labels) => spec([testVolumeMount("db", labels)], { name });

async function start(services: Readonly<Record<string, Labels>>) {
  const cluster = createCluster();
  const { fixture, run, volume } = cluster;
  const view = () => fixture.store.view();
  for (const [name, labels] of Object.entries(services)) {
    fixture.createService(name, declare(name, labels));
    await run(500);
  }
  const remove = (name: string) =>
    fixture.proposer.commit([removeRow("services", lookUp(view(), "services", name))]);
  const holder = () => volumeAssignments(view(), volume("db").nodeId ?? "")[0];
  return { ...cluster, view, remove, holder };
}

test.for(["removed", "unmounted"])("the labels of a service that is %s end", async (how) => {
  const tool = { ...backup, "shoal.volume": "pinned", "shoal.backup.keep": "1" };
  const { fixture, run, volume, remove, holder } = await start({
    db: backup,
    tool: { ...tool, "shoal.backup.schedule": "off" },
  });
  expect(volume("db").labels).toMatchObject(tool);
  if (how === "removed") remove("tool");
  else fixture.updateService("tool", spec([], { name: "tool" }));
  await run(500);
  expect(volume("db").labels).toEqual(backup);
  expect(holder()).toMatchObject({ serviceName: "db" });
});

test("backups continue while the services of a stack are removed one by one", async () => {
  const { run, volume, remove, holder } = await start({ tool: follow, db: backup });
  for (const [name, serviceName] of [
    ["db", "tool"],
    ["tool", undefined],
  ] as const) {
    remove(name);
    await run(500);
    expect(volume("db").labels).toEqual(backup);
    expect(holder()).toMatchObject({ role: "holder", serviceName });
  }
});

test("an update warns about the labels that no service declares any longer", async () => {
  const standby = { ...follow, "shoal.volume.standby": "1h" };
  const all = { ...backup, ...standby, "shoal.volume.writers": "one" };
  const { view } = await start({ tool: standby, db: all });
  expect(labelChangeWarnings(declare("db", all), view())).toEqual([]);
  expect(labelChangeWarnings(declare("tool", {}), view())).toEqual([]);
  expect(labelChangeWarnings(declare("db", {}), view())).toEqual([
    "volume db is no longer backed up, because the label shoal.backup is removed",
    "volume db is no longer limited to one writer, because the label shoal.volume.writers is removed",
  ]);
});

test("a service warns when it overrides another one, or leaves the volume to many writers", async () => {
  const writers = (value: string) => ({ ...backup, "shoal.volume.writers": value });
  const { view } = await start({ db: writers("one"), tool: writers("many") });
  expect(labelChangeWarnings(declare("db", {}), view())).toEqual([
    expect.stringContaining("no longer limited to one writer"),
  ]);
  expect(
    labelChangeWarnings(declare("new", { ...backup, "shoal.backup.keep": "1" }), view()),
  ).toEqual([
    "the label shoal.backup.keep=1 of volume db replaces the value 2, which another service declares",
  ]);
});

test("docker info names a backup secret that does not exist", async () => {
  const { view } = await start({ db: backup });
  expect(swarmLabelWarnings(view())).toEqual([
    expect.stringContaining("volume db is not backed up: secret offsite does not exist"),
  ]);
});
