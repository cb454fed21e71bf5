/**
 * Tests that a daemon finds a core that the previous daemon had just started. The new core is
 * refused, and the earlier one responds a moment later.
 */
import { existsSync, readFileSync } from "node:fs";
import { chmod, mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { silentLog } from "../../lib/log.ts";
import { connectNative } from "./client.ts";
import { spawnCore } from "./core-supervisor.ts";

let directory: string;
beforeEach(async () => {
  directory = await mkdtemp("/tmp/shoal-supervisor-");
});
afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

test("waits for another core that blocks the new one and responds later", async () => {
  const binary = join(directory, "program");
  const refused = join(directory, "refused");
  await writeFile(binary, `#!/bin/sh\ntouch ${refused}\nexit 1\n`);
  await chmod(binary, 0o755);
  const socketPath = join(directory, "core.sock");
  const options = { binary, execRoot: directory, socketPath, cgroupParent: "/x", log: silentLog };
  const other = createServer((socket) => socket.resume());
  const started = spawnCore(options);
  await expect.poll(() => existsSync(refused)).toBe(true);
  await new Promise<void>((listening) => other.listen(socketPath, listening));
  const supervisor = await started;
  supervisor.close();
  other.close();
});

test("a missing core binary is reported immediately", async () => {
  const options = { execRoot: directory, cgroupParent: "/x", log: silentLog };
  const socketPath = join(directory, "core.sock");
  await expect(spawnCore({ ...options, binary: "/nowhere", socketPath })).rejects.toThrow("ENOENT");
});

test("a frozen core is replaced, also by a later daemon, but no other process is killed", async () => {
  const binary = join(directory, "program");
  const socketPath = join(directory, "core.sock");
  const program = `#!${process.execPath}
require("node:fs").rmSync(${JSON.stringify(socketPath)}, { force: true });
require("node:net").createServer((socket) => socket.on("error", () => {}).pipe(socket)).listen(${JSON.stringify(socketPath)});
`;
  await writeFile(binary, program, { mode: 0o755 });
  const errors: string[] = [];
  const log = { ...silentLog, error: (_: object, message: string) => void errors.push(message) };
  const options = { binary, execRoot: directory, socketPath, cgroupParent: "/x", log };
  const pidPath = join(directory, "core.pid");
  const readPid = () => Number(readFileSync(pidPath, "utf8"));
  (await spawnCore(options)).close();
  const first = readPid();
  process.kill(first, "SIGSTOP");
  const supervisor = await spawnCore({ ...options, probeIntervalMs: 200 });
  await expect.poll(readPid).not.toBe(first);

  const second = readPid();
  await writeFile(pidPath, String(process.pid));
  process.kill(second, "SIGSTOP");
  await expect.poll(() => errors.length).toBe(2);
  supervisor.close();
  process.kill(second, "SIGKILL");
  expect(errors).toEqual([
    expect.stringContaining("restarting it"),
    expect.stringContaining("kill the process"),
  ]);
});

test("a core from another build is stopped and replaced, and one from this build is kept", async () => {
  const binary = join(directory, "program");
  const socketPath = join(directory, "core.sock");
  // A fake core that implements just enough of the protocol for a start, and records each of its
  // runs.
  const program = `#!${process.execPath}
const { appendFileSync, rmSync } = require("node:fs");
if (process.argv[2] === "hold-lookups") {
  appendFileSync(${JSON.stringify(join(directory, "held"))}, process.argv.slice(3).join(" "));
  process.exit(0);
}
appendFileSync(${JSON.stringify(join(directory, "lives"))}, "life\\n");
require("node:net").createServer((socket) => socket.on("data", (bytes) => {
  const { id, call } = JSON.parse(bytes.subarray(4).toString());
  const value = call === "hello" ? { version: 1, pid: process.pid, binary: "x", cgroup: "v2" } : { containers: [{ pid: 7 }, { pid: 0 }] };
  const reply = Buffer.from(JSON.stringify({ id, ok: true, value }));
  const head = Buffer.alloc(4);
  head.writeUInt32BE(reply.length);
  socket.write(Buffer.concat([head, reply]));
  if (call === "shutdown") { rmSync(${JSON.stringify(socketPath)}); process.exit(0); }
})).listen(${JSON.stringify(socketPath)});
`;
  await writeFile(binary, program, { mode: 0o755 });
  const options = { binary, execRoot: directory, socketPath, cgroupParent: "/x", log: silentLog };
  const lives = () => readFileSync(join(directory, "lives"), "utf8").split("\n").length - 1;
  try {
    for (const expected of [1, 1]) {
      (await spawnCore(options)).close();
      expect(lives()).toBe(expected);
    }
    await writeFile(`${binary}.new`, `${program}// of another build\n`, { mode: 0o755 });
    await rename(`${binary}.new`, binary);
    (await spawnCore(options)).close();
    expect(lives()).toBe(2);
    expect(readFileSync(join(directory, "held"), "utf8")).toBe("/proc/7/ns/net");
  } finally {
    const native = connectNative({ socketPath, log: silentLog });
    await native.ready();
    await native.call("shutdown", {});
    native.close();
  }
});
