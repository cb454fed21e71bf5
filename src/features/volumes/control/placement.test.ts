import { expect, test } from "vitest";
import { createOneOffTask } from "../../../manager/one-off/one-off-task.ts";
import { aMount } from "../../../model/testing/rows.ts";
import { planVolumePlacement } from "./placement.ts";
import { createCluster, follow, spec } from "./testing/volume-cluster.ts";
import { testVolumeMount } from "./testing/volume-fixture.ts";

test("new pinned volumes that a later task mounts together are created on one node", async () => {
  const { fixture, run, volume } = createCluster();
  const define = (name: string, volumes: readonly string[], replicas: number) =>
    spec(
      volumes.map((source) => testVolumeMount(source, { "shoal.volume": "pinned" })),
      { name, mode: { kind: "replicated", replicas } },
    );
  fixture.createService("a", define("a", ["first"], 1));
  fixture.createService("c", define("c", ["second"], 1));
  fixture.createService("b", define("b", ["first", "second"], 0));
  fixture.createService("d", define("d", ["separate"], 1));
  await run(2_000);
  fixture.updateService("b", define("b", ["first", "second"], 1));
  await run(2_000);
  expect(fixture.running("b")).toHaveLength(1);
  expect(volume("separate").nodeId).not.toBe(volume("first").nodeId);
});

test("a pull does not wait for the volume of a slot that has no task yet", () => {
  const { fixture, random } = createCluster();
  const image = aMount({ kind: "image", source: "files:1", target: "/files" });
  fixture.createService("db", spec([image, testVolumeMount("db-{{.Task.Slot}}", follow)]));
  const now = fixture.clock.now();
  const pull = { kind: "pull", deadline: now, removeAt: now } as const;
  const view = fixture.store.view();
  const { id, action } = createOneOffTask(view, fixture.service("db"), pull, {}, now, random);
  fixture.proposer.commit([action]);
  const task = fixture.store.view().table("tasks").get(id);
  expect(task && planVolumePlacement(task, fixture.store.view())).toBeNull();
});
