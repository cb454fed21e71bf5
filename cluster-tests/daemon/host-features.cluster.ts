/**
 * Verifies that a node reports missing host features, and runs containers without the limits that
 * it cannot enforce. The memory controller is hidden in one node's private mount namespace.
 */
import { mkdir, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

/** On cgroup v1 the hierarchy is unmounted. On cgroup v2 the list of controllers is covered by a copy without "memory". */
const hideMemoryController = `
  if [ -d /sys/fs/cgroup/memory ]; then umount /sys/fs/cgroup/memory; exit; fi
  sed s/memory// /sys/fs/cgroup/cgroup.controllers >"$0" && mount --bind "$0" /sys/fs/cgroup/cgroup.controllers`;
const discarded = "does not support memory limit capabilities";

let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("features");
  await node.inside("sh", "-c", hideMemoryController, join(node.folder, "controllers"));
  await node.start();
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

interface Info {
  readonly Warnings: readonly string[];
}
const info = () => node.get<Info>("/info");

test("docker info reports the missing memory controller and a usable data root", async () => {
  expect(await info()).toMatchObject({
    MemoryLimit: false,
    SwapLimit: false,
    OomKillDisable: false,
    PidsLimit: true,
    CPUShares: true,
    DriverStatus: expect.arrayContaining([["Supports d_type", "true"]]),
    Warnings: [
      expect.stringMatching(/^WARNING: No memory limit support.*cgroup_enable=memory/s),
      "WARNING: No swap limit support",
    ],
  });
  expect((await readdir(node.dataRoot)).filter((name) => name.includes("check"))).toEqual([]);
});

test("docker run and docker update discard a memory limit with a warning", async () => {
  const limits = ["--memory", "64m", "--pids-limit", "20"];
  const run = await node.dockerRun(
    "run",
    "-d",
    "--name",
    "db",
    ...limits,
    "busybox",
    "sleep",
    "99",
  );
  expect(run).toMatchObject({ code: 0, err: expect.stringContaining(discarded) });
  expect(await node.docker("update", "--memory", "128m", "db")).toContain(discarded);
  expect(await node.get("/containers/db/json")).toMatchObject({
    State: { Running: true },
    HostConfig: { Memory: 0, PidsLimit: 20 },
  });
});

test("a task with a memory limit runs, and the daemon logs the discarded limit", async () => {
  await node.init();
  const options = ["--detach", "--no-resolve-image", "--name", "web", "--limit-memory", "64m"];
  await node.docker("service", "create", ...options, "busybox", "sleep", "99");
  await node.converged("web", 1);
  expect(node.output).toContain(discarded);
});

test("docker info reports a data root that does not support overlayfs", async () => {
  const other = await LoneNode.create("nested");
  try {
    const [lower, upper, work] = ["lower", "upper", "work"].map((name) => join(other.folder, name));
    for (const path of [lower, upper, work]) await mkdir(path ?? "");
    const options = `lowerdir=${lower},upperdir=${upper},workdir=${work}`;
    await other.inside("mount", "-t", "overlay", "-o", options, "overlay", other.dataRoot);
    await other.start();
    const { Warnings } = await other.get<Info>("/info");
    expect(Warnings.join()).toContain(`A test overlay mount in ${other.dataRoot} failed`);
  } finally {
    await other.destroy();
  }
});

test("the daemon reports why the core refused to start", async () => {
  const other = await LoneNode.create("refused");
  try {
    const core = join(other.folder, "core");
    await writeFile(core, "#!/bin/sh\necho 'the kernel is too old' >&2\nexit 1\n", { mode: 0o755 });
    expect(await other.tryStart("--core", core)).toBe(false);
    expect(other.output).toContain("it exited with code 1; the kernel is too old");
  } finally {
    await other.destroy();
  }
});
