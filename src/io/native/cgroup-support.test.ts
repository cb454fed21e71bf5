/**
 * Tests the detection of cgroup controllers, using directories that imitate the kernel's
 * hierarchies.
 */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { fullCgroupSupport } from "../../model/cgroup-support.ts";
import { detectCgroupSupport } from "./cgroup-support.ts";

const v1Files = ["cpu/cpu.shares", "cpu/cpu.cfs_quota_us", "cpuset/tasks", "pids/tasks"];
const v1Mounts = ["cpu", "cpuset", "pids"];
const all = "cpuset cpu io memory pids\n";

test.each([
  ["v2 with all controllers", [], all, ["v2/a/memory.max", "v2/a/memory.swap.max"], []],
  ["v2 without any child cgroup", [], all, [], []],
  ["v2 without swap accounting", [], all, ["v2/a/memory.max"], ["swap"]],
  ["v2 without CFS bandwidth control", [], all, ["v2/a/cpu.weight"], ["cpuQuota"]],
  ["v2 without the memory controller", [], "cpuset cpu io pids\n", [], ["memory", "swap"]],
  ["v1", [...v1Mounts, "memory"], "", [...v1Files, "memory/memory.memsw.limit_in_bytes"], []],
  ["v1 without swap accounting", [...v1Mounts, "memory"], "", [...v1Files, "memory/a"], ["swap"]],
  ["v1 with the memory controller on v2", v1Mounts, "memory\n", v1Files, ["memory", "swap"]],
])("%s", async (_name, mounts: string[], controllers, files: string[], missing: string[]) => {
  const root = await mkdtemp(join(tmpdir(), "shoal-cgroups-"));
  onTestFinished(() => rm(root, { recursive: true }));
  for (const file of ["v2/cgroup.controllers", ...files]) {
    await mkdir(dirname(join(root, file)), { recursive: true });
    await writeFile(join(root, file), controllers);
  }
  const mountInfo = [
    ...mounts.map((name) => `2 1 0:2 / ${root}/${name} rw shared:1 - cgroup cgroup rw,${name}`),
    `3 1 0:3 / ${root}/systemd rw - cgroup cgroup rw,name=systemd`,
    `4 1 0:4 / ${root}/v2 rw - cgroup2 cgroup2 rw`,
  ].join("\n");
  expect(detectCgroupSupport(mountInfo)).toEqual({
    ...fullCgroupSupport,
    ...Object.fromEntries(missing.map((name) => [name, false])),
  });
});
