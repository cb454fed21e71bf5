import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { EngineClient } from "./client.ts";
import type { SshEndpoint } from "./host.ts";
import { createSshAgent } from "./ssh-agent.ts";

/** Replaces ssh with a program that runs `script`, in which `socket` is the path of a server. */
async function setUp(script: string) {
  const directory = mkdtempSync(join(tmpdir(), "shoal-ssh-"));
  const path = join(directory, "socket");
  const program = `#!${process.execPath}\nconst socket = ${JSON.stringify(path)};\n${script}`;
  writeFileSync(join(directory, "ssh"), program, { mode: 0o755 });
  vi.stubEnv("PATH", directory);
  const body = JSON.stringify("x".repeat(1_000_000));
  const server = createServer((_request, response) =>
    response.setHeader("content-length", body.length).end(body),
  );
  await once(server.listen(path), "listening");
  const destination = { user: null, host: "a", port: null };
  const endpoint: SshEndpoint = { kind: "ssh", host: "ssh://a", destination, path, options: [] };
  const agent = createSshAgent(endpoint);
  const client = new EngineClient(endpoint, agent);
  onTestFinished(() => {
    client.close();
    server.close();
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true });
  });
  return { agent, server, get: () => client.json<string>("GET", "/info") };
}

test("a connection is reused, but not after the daemon has closed it", async () => {
  const { agent, server, get } = await setUp(`const connection = require("net").connect(socket);
process.stdin.pipe(connection).on("close", () => process.stdin.destroy()).pipe(process.stdout);`);
  let connections = 0;
  server.on("connection", () => connections++);
  await get();
  expect([(await get()).length, connections]).toEqual([1_000_000, 1]);
  const findIdle = () => vi.waitUntil(() => Object.values(agent.freeSockets)[0]?.[0], 30_000);
  const idle = await findIdle();
  const listeners = idle.listenerCount("error");
  await get();
  expect((await findIdle()).listenerCount("error")).toBe(listeners);
  server.closeAllConnections();
  await once(idle, "close");
  expect([(await get()).length, connections]).toEqual([1_000_000, 2]);
});

test.each([
  [255, "Host key verification failed.", "The SSH host key is unknown"],
  [1, "shoal: unknown command: shoal system", "or its version is 0.1.0"],
  [0, "", "socket hang up"],
])("an ssh that exits with code %i fails the request", async (code, output, message) => {
  const { get } = await setUp(`console.error(${JSON.stringify(output)}); process.exit(${code});`);
  await expect(get()).rejects.toThrow(message);
});
