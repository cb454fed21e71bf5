// Tests what an expiring stack may mount, and what is off in it.
import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { updateRow } from "../../../store/actions.ts";
import { isExempt } from "../../alerts/detection/down-services.ts";
import { volumeAssignments } from "../../volumes/control/assignments.ts";
import { volumeController } from "../../volumes/control/controller.ts";
import { testVolumeMount } from "../../volumes/control/testing/volume-fixture.ts";
import { ExpiryFixture, hourMs } from "./testing/expiry-fixture.ts";

/** A user namespace would refuse a volume of the type nfs before these rules apply. */
const mounting = (mount: string, definition = "{}") =>
  `{ services: { db: { image: db, userns_mode: host, volumes: ["${mount}"] } }, volumes: { data: ${definition} } }`;
const nfs = '{ driver_opts: { type: nfs, o: "addr=nas", device: ":/shop" } }';

test.each([
  ["data:/d", "{ name: shop_db }", "write to volume shop_db, which is named outside the stack"],
  ["data:/d", "{ external: true, name: st_data }", "write to volume st_data, which is external"],
  ["data:/d", '{ name: "{{.Node.Hostname}}" }', "is named outside the stack"],
  [
    "data:/d:ro",
    "{ name: shop_db, labels: { shoal.volume: follow } }",
    "set the labels of volume shop_db",
  ],
  ["data:/d", nfs, "whose driver or options keep the data elsewhere"],
  ["data:/d", "{ driver: rexray }", "whose driver or options keep the data elsewhere"],
  ["/srv/shop:/d", "{}", "write to the host path /srv/shop"],
  ["data:/d", "{ name: st_eu_data }", "use volume st_eu_data, which the stack has not created"],
])("%s with %s is refused before any write", async (mount, definition, reason) => {
  const swarm = new ExpiryFixture();
  swarm.listVolumes("n1", { st_eu_data: "st_eu" });
  await expect(swarm.deployFor(hourMs, mounting(mount, definition))).rejects.toThrow(reason);
  expect([swarm.lifetime(), swarm.view().table("networks").size]).toEqual([undefined, 1]);
});

test.each([
  ["data:/d:ro", "{ external: true, name: shop_db }"],
  ["data:/d:ro", nfs],
  ["/etc/ssl:/d:ro", "{}"],
  ["/anonymous", "{}"],
  ["data:/d", '{ name: "{{.Service.Name}}-{{.Task.Slot}}" }'],
  ["data:/d", "{ driver_opts: { type: tmpfs, device: tmpfs } }"],
])("%s with %s is accepted", async (mount, definition) => {
  const swarm = new ExpiryFixture();
  expect(await swarm.deployFor(hourMs, mounting(mount, definition))).toHaveProperty("ExpiresAt");
});

test("an admin's update or new service cannot add another stack's volume until the stack is permanent", async () => {
  const swarm = new ExpiryFixture();
  await swarm.deployFor(hourMs, mounting("data:/d"));
  const { task, ...rest } = swarm.service("st_db").spec;
  const mounts = [testVolumeMount("shop_db", {})];
  const spec = { ...rest, task: { ...task, container: { ...task.container, mounts } } };
  await expect(swarm.update("st_db", () => spec)).rejects.toThrow(
    "may not write to volume shop_db",
  );
  const creation = swarm.backend.services.create({ ...spec, name: "st_tool" });
  await expect(creation).rejects.toThrow("may not write to volume shop_db");
  await expect(swarm.backend.placement.tryService({ ...spec, name: "st_tool" })).rejects.toThrow(
    "may not write",
  );
  const { warnings } = await swarm.backend.services.create({ ...rest, task, name: "st_copy" });
  expect(warnings.join()).toContain("this service is removed with it");
  await swarm.deployFor("never", mounting("data:/d", "{ name: shop_db }"));
  expect(swarm.service("st_db").spec.task.container.mounts).toMatchObject([{ source: "shop_db" }]);
});

test("schedules, backups, standby copies and alerts are off until the stack is permanent", async () => {
  const file = `
services:
  db: { image: db, volumes: ["data:/d"] }
  report:
    image: report
    deploy: { mode: replicated-job, labels: { shoal.schedule: "* * * * *" } }
volumes:
  data: { labels: { shoal.volume: follow, shoal.volume.standby: 5m, shoal.backup: offsite } }`;
  const swarm = new ExpiryFixture();
  const getVolume = () => present(findVolume(swarm.view(), "st_data"), "the volume");
  const observe = () => {
    const random = { id: () => "id", below: () => 0 };
    const { groups } = volumeController.reconcile(
      "",
      swarm.view(),
      swarm.cluster.clock.now(),
      random,
    );
    const [holder] = volumeAssignments(swarm.view(), "n1");
    return {
      hasRun: swarm.service("st_report").job?.startedAt !== null,
      hasBackupDate: getVolume().backup?.dueAt !== null,
      startsStandby: JSON.stringify(groups).includes("next-standby"),
      alerts: !isExempt(swarm.service("st_db"), swarm.view()),
      isPermanentOnNode: holder?.role === "holder" && holder.lifetimeId === undefined,
    };
  };
  await swarm.deployFor(hourMs, file);
  swarm.cluster.proposer.commit([
    updateRow("volumes", getVolume(), { state: "ready", nodeId: "n1" }),
  ]);
  await swarm.advance(180_000);
  expect(Object.entries(observe()).filter(([, value]) => value)).toEqual([]);
  await swarm.deployFor("never", file);
  await swarm.advance(180_000);
  expect(Object.entries(observe()).filter(([, value]) => !value)).toEqual([]);
});
