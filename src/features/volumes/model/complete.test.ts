import { expect, test } from "vitest";
import type { InstantMs } from "../../../lib/clock.ts";
import { completeVolume } from "./complete.ts";
import { findSpareCopy } from "./copies.ts";
import { type EarlierFields, withEarlierFields } from "./earlier-copies.ts";
import type { ManagedVolume } from "./managed-volume.ts";

test.each([
  ["it was canceled", true],
  ["the repository is full", undefined],
])("an earlier release's backup failure %j says whether it was canceled", (reason, isCanceled) => {
  const { backup } = completeVolume({ backup: { failure: { reason } } } as ManagedVolume);
  expect(backup?.failure?.isCanceled).toBe(isCanceled);
});

const at = (time: number) => time as InstantMs;
const runs = { runId: "run", startedAt: at(40), error: null };
const earlier: EarlierFields = {
  oldCopies: [
    { nodeId: "n1", copyId: "moved", isMoved: true, movedAt: at(5), isExpired: false },
    { nodeId: "n1", copyId: "replaced", isMoved: false, movedAt: at(6), isExpired: false },
    { nodeId: "n1", copyId: "expired", isMoved: true, movedAt: at(7), isExpired: true },
  ],
  standby: {
    ...runs,
    complete: { nodeId: "n2", copyId: "standby", takenAt: at(20) },
    spare: { nodeId: "n2", copyId: "next-standby" },
  },
  fallback: { nodeId: "n3", copyId: "fallback", takenAt: at(30) },
};
const open = (row: object) => completeVolume(JSON.parse(JSON.stringify(row)) as ManagedVolume);

test("the copies in an earlier release's row keep their roles and their order, and are written back", () => {
  const volume = open({ generation: 3, ...earlier });
  expect(volume.copies.map(({ role }) => role)).toEqual([
    "moved",
    "replaced",
    "expired",
    "standby",
    "fallback",
    "next-standby",
  ]);
  expect(volume.copies.filter(({ role, copyId }) => role !== copyId)).toEqual([]);
  expect([findSpareCopy(volume)?.role, volume.standbyRuns]).toEqual(["fallback", runs]);
  const { generation, copies, standbyRuns } = volume;
  expect(withEarlierFields({ generation, copies, standbyRuns })).toMatchObject(earlier);
});

test("a leader of an earlier release changes the list only by changing a copy", () => {
  const volume = open({ generation: 3, ...earlier });
  const copies = volume.copies.map((copy) =>
    copy.role === "standby" ? { ...copy, order: { ...copy.order, index: 900 } } : copy,
  );
  const written = withEarlierFields({ ...volume, copies });
  const interrupted = open({ ...written, standby: { ...written.standby, runId: null } });
  expect([interrupted.copies, interrupted.standbyRuns.runId]).toEqual([copies, null]);
  expect(open({ ...written, standby: null, oldCopies: [] }).copies).toMatchObject([
    { role: "fallback" },
  ]);
});
