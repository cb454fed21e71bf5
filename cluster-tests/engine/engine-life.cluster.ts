/**
 * Verifies that the engine handles disconnecting clients, many containers, large logs and runaway
 * processes. Runs the Docker CLI against one real node.
 */
import { readFile } from "node:fs/promises";
import { request } from "node:http";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import type { LoneNode } from "../lib/lone-node.ts";
import { startEngine } from "../lib/node-leaks.ts";

const needsRoot = process.getuid?.() !== 0;
/** The number of concurrent requests. */
const clients = 8;

describe.skipIf(needsRoot)("engine robustness (needs root)", () => {
  let node: LoneNode;
  let nothingIsLeft: () => Promise<void>;

  beforeAll(async () => {
    ({ node, nothingIsLeft } = await startEngine("life"));
  });
  afterAll(async () => {
    await node?.destroy();
  });

  test("clients that disconnect mid-stream leak nothing", async () => {
    const prints = "while :; do echo line; sleep 0.05; done";
    await node.docker("run", "-di", "--name", "talks", "busybox", "sh", "-c", prints);
    await node.docker("run", "--name", "done", "busybox", "true");
    const opened = await openFiles();
    const tar = await readFile(join(node.folder, "busybox.tar"));
    const upgrade = { Connection: "Upgrade", Upgrade: "tcp" };
    const streams: readonly Parameters<typeof cut>[] = [
      ["POST", "/containers/talks/attach?stream=1&stdin=1&stdout=1&stderr=1", upgrade],
      ["GET", "/containers/talks/logs?follow=1&stdout=1"],
      ["GET", "/containers/talks/stats"],
      ["GET", "/events?since=1"],
      ["GET", "/containers/talks/archive?path=/bin"],
      ["GET", "/containers/done/archive?path=/bin"],
      ["GET", "/containers/done/export"],
      ["GET", "/images/busybox/get"],
      ["PUT", "/containers/talks/archive?path=/tmp", {}, tar],
      ["PUT", "/containers/done/archive?path=/tmp", {}, tar],
      ["POST", "/build", { "Content-Type": "application/x-tar" }, tar],
      ["POST", "/images/load", { "Content-Type": "application/x-tar" }, tar],
    ];
    for (let round = 0; round < 3; round++) await Promise.all(streams.map((one) => cut(...one)));
    // A few descriptors stay open for reuse by later requests.
    await until("daemon and core to have as many files open as before", async () => {
      const now = await openFiles();
      if (now <= opened + 5) return true;
      throw new Error(`${now} instead of ${opened}`);
    });
    expect(node.output).not.toContain("request failed unexpectedly");
    await node.docker("rm", "-f", "talks", "done");
    await nothingIsLeft();
  });

  /**
   * Sends a request with half of its body, if any. Drops the connection at the first response byte
   * or after a short delay.
   */
  async function cut(
    method: string,
    path: string,
    headers: Readonly<Record<string, string>> = {},
    body: Uint8Array = new Uint8Array(),
  ): Promise<void> {
    const length = body.byteLength > 0 ? { "Content-Length": String(body.byteLength) } : {};
    const asked = request({
      socketPath: node.socket,
      method,
      path: `/v1.41${path}`,
      headers: { ...headers, ...length },
    });
    await new Promise<void>((resolve) => {
      const leave = () => asked.destroy();
      asked.once("close", resolve).on("error", () => {});
      asked.once(
        "upgrade",
        (_response, socket) => void socket.once("data", () => socket.destroy()),
      );
      asked.once("response", (response) => void response.once("data", leave));
      if (body.byteLength === 0) asked.end();
      else asked.write(body.subarray(0, body.byteLength / 2), leave);
    });
  }

  /** Returns the number of files and sockets that the daemon and core have open. */
  async function openFiles(): Promise<number> {
    const { pid } = JSON.parse(await node.inside("cat", join(node.dataRoot, "lock")));
    const [core = ""] = await node.processes("[^ ]*shoal-core serve .*");
    const names = await node.inside("ls", `/proc/${pid}/fd`, `/proc/${core}/fd`);
    return names.split("\n").length;
  }

  test("a thousand containers are listed within half a second", async () => {
    const body = { Image: "busybox", Cmd: ["true"] };
    const create = async (_: unknown, at: number) => {
      for (let count = at; count < 1_000; count += clients) {
        const { status } = await node.call("POST", `/containers/create?name=many${count}`, body);
        expect(status).toBe(201);
      }
    };
    await Promise.all(Array.from({ length: clients }, create));
    const times: number[] = [];
    for (let count = 0; count < 10; count++) {
      const began = performance.now();
      expect((await node.docker("ps", "-aq")).split("\n")).toHaveLength(1_000);
      times.push(performance.now() - began);
    }
    // Use the fastest time, to exclude noise from a busy host.
    expect(Math.min(...times)).toBeLessThan(500);
    await node.docker("container", "prune", "-f");
    await nothingIsLeft();
  });

  test("tails a multi-gigabyte log without reading it, and streams all of it with little memory", async () => {
    await node.docker("run", "--name", "chatty", "busybox", "seq", "1", "200000");
    const log = await node.docker("inspect", "-f", "{{.LogPath}}", "chatty");
    const { pid } = JSON.parse(await node.inside("cat", join(node.dataRoot, "lock")));
    const memory = async () => {
      const status = await node.inside("cat", `/proc/${pid}/status`);
      return Number(/VmHWM:\s+(\d+)/.exec(status)?.[1]) / 1_024;
    };
    const countReadBytes = async () =>
      Number(/rchar: (\d+)/.exec(await node.inside("cat", `/proc/${pid}/io`))?.[1]);
    await node.inside("sh", "-c", `echo 5 >/proc/${pid}/clear_refs`);
    const before = await memory();
    const { out } = await node.dockerRun("logs", "chatty");
    expect(out.length).toBe(1_288_895);
    // Append a 4 GB hole, followed by the same lines again.
    const more = `cp ${log} ${log}.end; truncate -s 4G ${log}; echo >>${log}; cat ${log}.end >>${log}; rm ${log}.end`;
    await node.inside("sh", "-c", more);
    const readBefore = await countReadBytes();
    const lines = await node.docker("logs", "--tail", "10", "chatty");
    const readBytes = (await countReadBytes()) - readBefore;
    expect(readBytes).toBeGreaterThan(lines.length);
    expect(readBytes).toBeLessThan(64 * 2 ** 20);
    expect(lines.split("\n")).toEqual(Array.from({ length: 10 }, (_, at) => `${199_991 + at}`));
    expect((await memory()) - before).toBeLessThan(100);
    await node.docker("rm", "chatty");
  });

  test("a fork bomb stays within its process limit and does not affect other containers", async () => {
    const forks = `BEGIN { while (1) system("sleep 1d &") }`;
    const limits = ["--pids-limit", "60", "--cpus", "0.3"];
    await node.docker("run", "-d", "--name", "forks", ...limits, "busybox", "awk", forks);
    const pids = ["stats", "--no-stream", "--format", "{{.PIDs}}", "forks"];
    await until("the limit to be reached", async () =>
      Number(await node.docker(...pids)) >= 59 ? true : null,
    );
    expect(await node.docker("run", "--rm", "busybox", "echo", "on")).toBe("on");
    expect(Number(await node.docker(...pids))).toBeLessThanOrEqual(60);
    expect((await node.docker("top", "forks")).split("\n").length).toBeGreaterThan(50);
    await node.docker("rm", "-f", "forks");
    await nothingIsLeft();
  });
});
