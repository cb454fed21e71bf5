// Checks a task whose daemon restarts between the creation and the start of its container.
import { expect, test } from "vitest";
import { taskContainerId } from "../../model/task-container-id.ts";
import { aMount, aTaskSpec } from "../../model/testing/rows.ts";
import { EngineFixture } from "../testing/engine-fixture.ts";
import type { ContainerRequest } from "./request.ts";

function aWriter(name: string): ContainerRequest {
  const mounts = [aMount({ kind: "volume", source: "data" })];
  return {
    id: taskContainerId(name),
    name,
    spec: { ...aTaskSpec().container, image: "busybox", mounts },
    labels: {},
    limits: null,
    logDriver: null,
    networks: [],
    files: () => [],
    hostNetwork: false,
    ports: [],
    volumeUse: { stack: null, isExclusive: true },
  };
}

async function createAndRestart() {
  const fixture = await EngineFixture.open();
  const created = await fixture.engine.create(aWriter("first"));
  fixture.stopDaemon();
  await fixture.startDaemon();
  return { engine: fixture.engine, created };
}

test("it starts with its process ID, by which its ports and clients are found", async () => {
  const { engine, created } = await createAndRestart();
  expect(created.pid).toBeGreaterThan(0);
  expect(await engine.start(created.id)).toMatchObject({ state: "running", pid: created.pid });
});

test("it remains the only writer of its volume", async () => {
  const { engine } = await createAndRestart();
  await expect(engine.create(aWriter("second"))).rejects.toThrow("allows one writer");
});
