import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { expect, onTestFinished, test } from "vitest";
import { pingDaemon } from "./daemon.ts";

test("a daemon that answers, one that hangs and a missing socket are told apart", async () => {
  const directory = mkdtempSync("/tmp/shoal-ping-");
  const path = `${directory}/api.sock`;
  expect(await pingDaemon(path)).toBeNull();
  const server = createServer().listen(path);
  onTestFinished(() => {
    server.close();
    rmSync(directory, { recursive: true });
  });
  await once(server, "listening");
  expect(await pingDaemon(path, 50)).toBe(false);
  server.on("request", (_, response) => response.end("OK"));
  expect(await pingDaemon(path)).toBe(true);
});
