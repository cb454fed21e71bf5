import { expect, test } from "vitest";
import { completeVolume } from "./complete.ts";
import type { VolumeBackup } from "./volume-backup.ts";

test.each([
  ["it was canceled", true],
  ["the repository is full", undefined],
])("an earlier release's backup failure %j says whether it was canceled", (reason, isCanceled) => {
  const { backup } = completeVolume({ backup: { failure: { reason } } as VolumeBackup });
  expect(backup.failure?.isCanceled).toBe(isCanceled);
});
