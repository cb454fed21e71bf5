import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { Workers } from "./workers.ts";

test("a worker is found if it takes over while its predecessor is being asked", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-workers-"));
  const successor = createServer((socket) => socket.resume().end("Pid: 12\n"));
  const predecessor = createServer((socket) => {
    successor.listen(join(directory, "worker-2-b.sock"), () => socket.destroy());
  });
  onTestFinished(async () => {
    for (const server of [predecessor, successor]) server.close();
    await rm(directory, { recursive: true });
  });
  await once(predecessor.listen(join(directory, "worker-1-a.sock")), "listening");
  expect(await new Workers(directory).findCurrent()).toEqual({
    pid: 12,
    socket: "worker-2-b.sock",
  });
});
