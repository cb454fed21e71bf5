/** Decides which conditions a node has, from one set of readings. It has no side effects. */
import { describeClockDoubt } from "../../model/clock-doubt.ts";
import { type DiskLevel, type DiskSpace, taskStartBytesMin } from "../../model/disk-level.ts";
import { formatDiskSize } from "../../model/disk-usage.ts";
import type { ConditionEffect, NodeCondition } from "../../model/node.ts";
import type { ConditionKind } from "../../model/node-conditions.ts";

export interface Supply {
  readonly total: number;
  readonly free: number;
}
export interface ProbeResult {
  /** The error code of the last test write, or null. */
  readonly errorCode: string | null;
  /** The duration of the fastest of the last few test writes. */
  readonly durationMs: number;
  /** How long the current test write has been running. */
  readonly pendingMs: number;
}
export interface Readings {
  readonly disk: (DiskSpace & { readonly level: DiskLevel; readonly inodes: Supply }) | null;
  /** True if a task did not fit on the disk, and the disk has been low since. */
  readonly hasRefusedForSpace: boolean;
  readonly probe: ProbeResult;
  readonly memory: Supply | null;
  /** The percentage of the last 10 seconds in which all processes waited for memory. */
  readonly memoryStallPercent: number;
  readonly processIds: Supply | null;
  readonly clockOffsetMs: number;
  /** The file systems that a task or a command needs, and that do not respond. */
  readonly hungMounts: readonly { readonly type: string; readonly point: string }[];
}
export interface Finding extends NodeCondition {
  readonly kind: ConditionKind;
  /** How long the finding must last before it becomes a condition. */
  readonly onsetMs: number;
}

export const slowWriteMs = 2_000;
export const verySlowWriteMs = 10_000;
const hungWriteMs = 30_000;
/** A container needs a few dozen inodes, and a few processes and threads. */
const inodesMin = 100;
const processIdsMin = 32;
const memoryStallPercentMax = 10;
const clockOffsetMsMax = 10_000;

export function assess(readings: Readings): readonly Finding[] {
  const diskChecks = [diskSpace, inodes, writability, diskSpeed];
  const checks = [...diskChecks, memory, processIds, clockOffset, deadMount];
  return checks.flatMap((check) => check(readings) ?? []);
}

function diskSpace({ disk, probe, hasRefusedForSpace }: Readings): Finding | null {
  if (disk === null) return null;
  const message = `the disk of the data root has ${formatDiskSize(disk.availableBytes)} of ${formatDiskSize(disk.sizeBytes)} free`;
  // A quota or a copy-on-write file system can refuse a write although it reports free space.
  const isRefusing =
    (probe.errorCode === "ENOSPC" || probe.errorCode === "EDQUOT") && !lacksInodes(disk.inodes);
  if (disk.availableBytes < taskStartBytesMin || isRefusing) {
    return finding("disk-full", "block", message);
  }
  if (disk.level === "full" || hasRefusedForSpace) return finding("disk-full", "avoid", message);
  return disk.level === "low" ? finding("disk-low", "warn", message) : null;
}

function inodes({ disk }: Readings): Finding | null {
  if (disk === null) return null;
  const { total, free } = disk.inodes;
  const message = `the disk of the data root has ${free} of ${total} inodes free`;
  if (lacksInodes(disk.inodes)) return finding("inodes", "block", message);
  return free < Math.min(total / 20, 50_000) ? finding("inodes", "avoid", message) : null;
}

/** A file system without a fixed number of inodes, such as Btrfs, reports none. */
function lacksInodes({ total, free }: Supply): boolean {
  return total > 0 && free < inodesMin;
}

function writability({ probe: { errorCode } }: Readings): Finding | null {
  if (errorCode !== "EROFS" && errorCode !== "EIO") return null;
  const reason = errorCode === "EROFS" ? "read-only file system" : "input/output error";
  return finding("read-only-disk", "block", `writing to the data root fails: ${reason}`);
}

function diskSpeed({ probe: { durationMs, pendingMs } }: Readings): Finding | null {
  const isHung = pendingMs >= hungWriteMs;
  if (!isHung && durationMs < slowWriteMs && pendingMs < verySlowWriteMs) return null;
  const seconds = Math.round(Math.max(durationMs, pendingMs) / 1_000);
  const message = `a small write to the data root takes ${seconds} s or longer`;
  return finding("slow-disk", isHung ? "block" : "avoid", message);
}

function memory({ memory: supply, memoryStallPercent }: Readings): Finding | null {
  if (supply !== null && supply.free < Math.min(supply.total / 20, 512 * 1024 ** 2)) {
    const message = `${formatDiskSize(supply.free)} of ${formatDiskSize(supply.total)} of memory is available`;
    return finding("memory-pressure", "avoid", message, 4_000);
  }
  if (memoryStallPercent <= memoryStallPercentMax) return null;
  const message = `all processes wait for memory ${Math.round(memoryStallPercent)} % of the time`;
  return finding("memory-pressure", "avoid", message, 30_000);
}

function processIds({ processIds: supply }: Readings): Finding | null {
  if (supply === null || supply.free >= Math.max(processIdsMin, supply.total / 20)) return null;
  const message = `${supply.free} of ${supply.total} process IDs are free`;
  return finding("process-ids", supply.free < processIdsMin ? "block" : "avoid", message);
}

function clockOffset({ clockOffsetMs }: Readings): Finding | null {
  if (Math.abs(clockOffsetMs) <= clockOffsetMsMax) return null;
  const message = `the clock ${describeClockDoubt({ kind: "offset", offsetMs: clockOffsetMs })}`;
  // The onset outlasts the wrong measurements that a paused leader makes when it continues.
  return finding("clock-offset", "avoid", message, 8_000);
}

/** It only warns, because the tasks that do not use the mount run well on this node. */
function deadMount({ hungMounts: [first, ...others] }: Readings): Finding | null {
  if (first === undefined) return null;
  const more = others.length === 0 ? "" : `, and ${others.length} more`;
  const cause = `the ${first.type} file system at ${first.point.slice(0, 200)}${more}`;
  return { ...finding("dead-mount", "warn", "a mounted file system is not responding"), cause };
}

function finding(
  kind: ConditionKind,
  effect: ConditionEffect,
  message: string,
  onsetMs = 0,
): Finding {
  return { kind, effect, message, onsetMs };
}
