import { once } from "node:events";
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { aFakeState } from "../../../api/testing/fake-state.ts";
import { present } from "../../../lib/assert.ts";
import type { Container } from "../../../model/container.ts";
import { nodeConnectionsMax } from "../model/limits.ts";
import { TaskPortForwarder } from "./port-forwarder.ts";

function createForwarder(fields: Partial<Container> = {}) {
  const labels = { "com.docker.swarm.service.id": "db" };
  const container: Container = {
    ...present(aFakeState().containers[0], "a container"),
    state: "running",
    labels,
    ...fields,
  };
  return new TaskPortForwarder({
    getContainer: async () => container,
    async connect(_pid, port) {
      if (port !== 80) throw new Error("nothing listens on that port");
      return new PassThrough();
    },
  });
}

test("connections count as clients of their service, also those that ended between two counts", async () => {
  const forwarder = createForwarder();
  await forwarder.connect("c", 80);
  await once((await forwarder.connect("c", 80)).destroy(), "close");
  expect(forwarder.addCounts({ db: { open: 1, opened: 0 } })).toEqual({
    db: { open: 2, opened: 2 },
  });
  expect(forwarder.addCounts({})).toEqual({ db: { open: 1, opened: 0 } });
});

test("a node limits its connections, and those that failed or closed make room", async () => {
  const forwarder = createForwarder();
  await expect(forwarder.connect("c", 81)).rejects.toThrow("nothing listens");
  const first = await forwarder.connect("c", 80);
  for (let count = 1; count < nodeConnectionsMax; count++) await forwarder.connect("c", 80);
  await expect(forwarder.connect("c", 80)).rejects.toThrow("already forwards 256 connections");
  await once(first.destroy(), "close");
  await expect(forwarder.connect("c", 80)).resolves.toBeDefined();
});

test.each<[Partial<Container>, string]>([
  [{ hostNetwork: true }, "no ports of its own"],
  [{ sandboxed: true }, "hides its sockets"],
  [{ labels: {} }, "does not belong to a service"],
  [{ state: "exited" }, "is not running"],
])("a container with %j is refused", async (fields, reason) => {
  await expect(createForwarder(fields).connect("c", 80)).rejects.toThrow(reason);
});
