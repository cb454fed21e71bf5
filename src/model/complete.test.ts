import { describe, expect, test } from "vitest";
import {
  completeContainer,
  completeService,
  completeTaskRow,
  completeTaskStatus,
} from "./complete.ts";
import type { Container } from "./container.ts";
import type { CanaryState, UpdateStatus } from "./service.ts";
import type { TaskStatus } from "./task.ts";
import { notReadyError, taskError } from "./task-reason.ts";
import { aService, aTask } from "./testing/rows.ts";
import { pausedByUser, updateMessage } from "./update-reason.ts";

describe("the reason of a stored task", () => {
  const base = aTask("t").status;
  const reworded = { ...base, ...taskError("the probe fails", { kind: "not-ready" }) };

  test.each([null, "task: non-zero exit (1)"])("is not added for the error %j", (error) => {
    const task = aTask("t", { status: { ...base, error } });
    expect(completeTaskRow(task)).toBe(task);
  });

  test("is derived from the text of an earlier release", () => {
    const task = aTask("t", { status: { ...base, error: "not ready: status 503" } });
    expect(completeTaskRow(task).status).toEqual({ ...base, ...notReadyError("status 503") });
  });

  test("is kept with any text that it was written for", () => {
    expect(completeTaskStatus(reworded)).toBe(reworded);
  });

  test.each([
    [null, undefined],
    ["waiting for node w1", undefined],
    ["no suitable node", "no-suitable-node"],
  ])("follows the text when an earlier leader copies it to the error %j", (error, kind) => {
    const status = completeTaskStatus({ ...reworded, error });
    expect([status.error, status.reason?.kind]).toEqual([error, kind]);
    expect("reason" in status).toBe(kind !== undefined);
  });

  test.each([null, 1, "not-ready", {}, { ...reworded.reason, kind: "of-a-later-release" }])(
    "is dropped if it is %j",
    (reason) => {
      const status = completeTaskStatus({ ...reworded, reason } as TaskStatus);
      expect(status).toStrictEqual({ ...base, error: reworded.error });
    },
  );
});

describe("the reason of a stored update", () => {
  const base = { state: "updating", startedAt: aTask("t").status.at, completedAt: null } as const;
  const load = (updateStatus: UpdateStatus) =>
    completeService(aService("web", { updateStatus })).updateStatus;
  const paused = { ...base, ...pausedByUser("web") };

  test("is derived from the text of an earlier release", () => {
    expect(load({ ...base, message: paused.message })).toEqual(paused);
  });

  test("is kept with any text that it was written for", () => {
    const status = { ...base, ...updateMessage("on hold", paused.reason) };
    expect(load(status)).toBe(status);
  });

  test("is dropped when an earlier leader copies it to another message", () => {
    const message = "update in progress";
    expect(load({ ...paused, message })).toStrictEqual({ ...base, message });
  });

  test.each([
    ["a user requested it", true],
    ["the check job smoke has failed", undefined],
  ])("says who has aborted canaries because %s", (abortReason, isAbortedByUser) => {
    const service = aService("web", { canary: { phase: "aborting", abortReason } as CanaryState });
    expect(completeService(service).canary?.isAbortedByUser).toBe(isAbortedByUser);
  });
});

test("the record of a container says whether its lease has expired", () => {
  const load = (error: string) => completeContainer({ error, paused: false } as Container);
  const expired = load("lease expired: the node could not renew it with the managers");
  expect([expired.leaseExpired, load("").leaseExpired]).toEqual([true, undefined]);
});
