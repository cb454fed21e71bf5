/**
 * Verifies that /var/run/docker.sock reaches the daemon when it runs with the systemd unit's
 * command line. A small program passes a listening socket as systemd does.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

/**
 * Returns a wrapper that replaces `-H unix://PATH` with `-H fd://` and passes a socket that listens
 * on PATH.
 */
function activator(daemon: string): string {
  return `#!/usr/bin/env node
const args = process.argv.slice(2);
const at = args.indexOf("-H") + 1;
const path = args[at].slice("unix://".length);
args[at] = "fd://";
const server = require("node:net").createServer().listen(path, () => {
  const script = 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$@"';
  // A synchronous call keeps this process from accepting connections itself.
  const { status } = require("node:child_process").spawnSync(
    "sh", ["-c", script, "sh", ${JSON.stringify(daemon)}, ...args],
    { stdio: ["ignore", "inherit", "inherit", server._handle.fd] },
  );
  process.exit(status ?? 1);
});
`;
}

let node: LoneNode;
beforeAll(async () => {
  node = await LoneNode.create("activated");
  await node.inside("mount", "-t", "tmpfs", "run", "/run");
  const program = join(node.folder, "activator.cjs");
  await writeFile(program, activator(node.program), { mode: 0o755 });
  node.program = program;
  await node.start();
  await node.loadBusybox();
});
afterAll(() => node.destroy());

test("the Docker CLI works without DOCKER_HOST, and reports a version that tools accept", async () => {
  const docker = ["-u", "DOCKER_HOST", `DOCKER_CONFIG=${node.folder}`, "docker"];
  const version = await node.inside("env", ...docker, "version", "-f", "{{.Server.Version}}");
  expect(version).toMatch(/^29\.0\.0\+shoal\.\d+\.\d+\.\d+(-dev)?$/);
});

test("a container can mount /var/run/docker.sock", async () => {
  const mount = ["-v", "/var/run/docker.sock:/sock"];
  expect(await node.docker("run", "--rm", ...mount, "busybox", "stat", "-c", "%F", "/sock")).toBe(
    "socket",
  );
});

test("the symlink and the socket remain while the daemon is stopped", async () => {
  await node.stop();
  expect(await node.inside("readlink", "/var/run/docker.sock")).toBe(node.socket);
});
