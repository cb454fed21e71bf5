import { expect, test } from "vitest";
import type { MountPoint } from "../../model/container.ts";
import { aMount } from "../../model/testing/rows.ts";
import { writeRefusal } from "./write-refusal.ts";

const at = (target: string, over: Partial<MountPoint>): MountPoint => ({
  ...aMount({ target }),
  isAnonymous: false,
  hostPath: null,
  ...over,
});
const mounts = [
  at("/data", { kind: "volume" }),
  at("/data/fixed", { kind: "bind", readOnly: true }),
  at("/tmp", { kind: "tmpfs" }),
];

test.each([
  ["/etc", true, 0, "container rootfs is marked read-only"],
  ["/etc", false, 0, null],
  ["/data", true, 0, null],
  ["/data/below", true, 0, null],
  ["/database", true, 0, "container rootfs is marked read-only"],
  ["/data/fixed/below", false, 0, "mounted volume is marked read-only"],
  ["/tmp", true, 7, null],
  ["/tmp", true, 0, "container rootfs is marked read-only"],
])("%s of a container whose root is read-only: %s, with pid %i", (path, readOnly, pid, refusal) => {
  expect(writeRefusal({ mounts, pid, readOnly }, path)).toBe(refusal);
});
