/**
 * Tests that only the limits that the kernel does not support are discarded with a warning. Each
 * kernel is simulated by the cgroup files that it provides.
 */
import { expect, test } from "vitest";
import { someHostResources } from "../../model/testing/host-config.ts";
import { dropUnsupportedIoWeights } from "./kernel-limits.ts";

const groups = "/sys/fs/cgroup/blkio";
const weights = someHostResources({
  blockWeight: 300,
  blockWeightDevices: [{ path: "/dev/sda", value: 10 }],
  cpuShares: 5,
});

test.each([
  ["version 2", [], 300, 0],
  ["an old kernel", [groups, `${groups}/blkio.weight`], 300, 0],
  ["a kernel with bfq", [groups, `${groups}/blkio.bfq.weight`], 300, 0],
  ["a kernel without weights", [groups], 0, 2],
])("%s", async (_name, files: readonly string[], weight, warnings) => {
  const exists = (path: string) => Promise.resolve(files.includes(path));
  const kept = await dropUnsupportedIoWeights(weights, { exists });
  expect(kept.resources).toMatchObject({ blockWeight: weight, cpuShares: 5 });
  expect(kept.warnings).toHaveLength(warnings);
});
