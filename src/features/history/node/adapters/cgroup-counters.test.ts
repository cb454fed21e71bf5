import { expect, test } from "vitest";
import { createCounterReader } from "./cgroup-counters.ts";

const v1Mounts = [
  "30 29 0:26 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct",
  "31 29 0:27 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory",
  "32 29 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw",
].join("\n");
const v2Mounts = "30 29 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw";

const files: Readonly<Record<string, string>> = {
  "/sys/fs/cgroup/cpu,cpuacct/shoal/a/cpuacct.usage": "5000400\n",
  "/sys/fs/cgroup/cpu,cpuacct/shoal/a/cpu.stat": "nr_periods 9\nnr_throttled 2\n",
  "/sys/fs/cgroup/memory/shoal/a/memory.usage_in_bytes": "10240\n",
  "/sys/fs/cgroup/memory/shoal/a/memory.stat": "inactive_file 1024\ntotal_inactive_file 2048\n",
  "/sys/fs/cgroup/shoal/a/cpu.stat": "usage_usec 5000\nuser_usec 1\nnr_periods 9\nnr_throttled 2\n",
  "/sys/fs/cgroup/shoal/a/memory.current": "10240\n",
  "/sys/fs/cgroup/shoal/a/memory.stat": "active_file 1\ninactive_file 2048\n",
};

test.each([
  ["v1", v1Mounts],
  ["v2", v2Mounts],
])("cgroup %s gives the CPU time, and the memory without inactive files", (_, mounts) => {
  const read = createCounterReader("/shoal", mounts, (path) => files[path] ?? "");
  expect(read("a")).toEqual({ cpuUs: 5_000, periods: 9, throttledPeriods: 2, memoryKib: 8 });
  expect(read("elsewhere")).toBeNull();
});

test("a cgroup that disappears between two files gives no counters instead of zeros", () => {
  const read = (path: string) => (path.endsWith("memory.current") ? "" : (files[path] ?? ""));
  expect(createCounterReader("/shoal", v2Mounts, read)("a")).toBeNull();
});

test("a host without cgroups gives no counters", () => {
  expect(createCounterReader("/shoal", "")("a")).toBeNull();
});
