import { expect, test } from "vitest";
import { assess, type Finding, type Readings } from "./assess.ts";
import { ConditionTracker } from "./tracker.ts";

const disk = {
  sizeBytes: 600e6,
  availableBytes: 400e6,
  level: "enough",
  inodes: { total: 40_000, free: 30_000 },
} as const;
const probe = { errorCode: null, durationMs: 5, pendingMs: 0 };
const healthy: Readings = {
  disk,
  hasRefusedForSpace: false,
  probe,
  memory: { total: 4e9, free: 1e9 },
  memoryStallPercent: 0,
  processIds: { total: 32_768, free: 30_000 },
  clockOffsetMs: 900,
  hungMounts: [],
};
const full = { ...disk, level: "full", availableBytes: 25e6 } as const;
const noInodes = { ...disk, inodes: { total: 40_000, free: 0 } };

test.for<[Partial<Readings>, string]>([
  [{}, ""],
  [{ disk: { ...disk, level: "low", availableBytes: 80e6 } }, "disk-low warn"],
  [{ disk: full }, "disk-full avoid"],
  [{ disk: { ...full, level: "low" }, hasRefusedForSpace: true }, "disk-full avoid"],
  [{ disk: { ...full, availableBytes: 0 } }, "disk-full block"],
  [{ probe: { ...probe, errorCode: "EDQUOT" } }, "disk-full block"],
  [{ disk: { ...disk, inodes: { total: 0, free: 0 } } }, ""],
  [{ disk: { ...disk, inodes: { total: 40_000, free: 1_000 } } }, "inodes avoid"],
  [{ disk: noInodes, probe: { ...probe, errorCode: "ENOSPC" } }, "inodes block"],
  [{ probe: { ...probe, errorCode: "EROFS" } }, "read-only-disk block"],
  [{ disk: null, probe: { ...probe, errorCode: "EIO" } }, "read-only-disk block"],
  [{ probe: { ...probe, errorCode: "EMFILE" } }, ""],
  [{ probe: { ...probe, pendingMs: 4_000 } }, ""],
  [{ probe: { ...probe, durationMs: 3_000 } }, "slow-disk avoid"],
  [{ probe: { ...probe, pendingMs: 30_000 } }, "slow-disk block"],
  [{ memory: { total: 4e9, free: 1e8 } }, "memory-pressure avoid"],
  [{ memory: { total: 512e9, free: 10e9 } }, ""],
  [{ memoryStallPercent: 25 }, "memory-pressure avoid"],
  [{ processIds: { total: 32_768, free: 1_000 } }, "process-ids avoid"],
  [{ processIds: { total: 100, free: 0 } }, "process-ids block"],
  [{ clockOffsetMs: -3_600_000 }, "clock-offset avoid"],
  [{ hungMounts: [{ type: "nfs4", point: "/mnt/nas" }] }, "dead-mount warn"],
])("the readings %j give %j", ([readings, expected]) => {
  const findings = assess({ ...healthy, ...readings });
  expect(findings.map(({ kind, effect }) => `${kind} ${effect}`).join()).toBe(expected);
});

const block: Finding = { kind: "disk-full", effect: "block", message: "0 B", onsetMs: 0 };
const low: Finding = { kind: "disk-low", effect: "warn", message: "80 MB", onsetMs: 0 };
const pressure: Finding = {
  kind: "memory-pressure",
  effect: "avoid",
  message: "m",
  onsetMs: 4_000,
};

test.for<[string, (Finding | null)[], string[]]>([
  [
    "gets worse at once, and better after a while",
    [low, block, low, low, low],
    ["80 MB", "0 B", "0 B", "0 B", "80 MB"],
  ],
  [
    "outlasts a short recovery",
    [block, null, block, null, null, null],
    ["0 B", "0 B", "0 B", "0 B", "0 B", ""],
  ],
  ["begins after its onset", [pressure, null, pressure, pressure, pressure], ["", "", "", "", "m"]],
  ["keeps its figures", [low, { ...low, message: "79 MB" }], ["80 MB", "80 MB"]],
  ["shows its first cause", [low, { ...low, message: "79 MB", cause: "c" }], ["80 MB", "79 MB"]],
])("a condition %s", ([, findings, messages]) => {
  const tracker = new ConditionTracker();
  const shown = findings.map((finding, tick) => {
    tracker.update(finding === null ? [] : [finding], tick * 2_000);
    return tracker.conditions.map(({ message }) => message).join();
  });
  expect(shown).toEqual(messages);
});
