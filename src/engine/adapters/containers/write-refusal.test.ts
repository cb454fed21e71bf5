import { expect, test } from "vitest";
import type { MountPoint } from "../../../model/container.ts";
import { aMount } from "../../../model/testing/rows.ts";
import { findWriteError } from "./write-refusal.ts";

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
])("writing to %s with read-only root %s and PID %i", (path, readOnly, pid, refusal) => {
  expect(findWriteError({ mounts, pid, readOnly }, path)).toBe(refusal);
});
