import { expect, test } from "vitest";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { describeKilledTasks } from "./killed-tasks.ts";

const usual = {
  order: "stop-first",
  hasInit: false,
  hadInit: false,
  graceNs: 10e9,
  state: "shutdown",
  exitCode: 137,
  endedAt: "2026-01-01T00:00:20Z",
};

test.each<[string, Partial<typeof usual>, string | null]>([
  ["was killed", {}, "init: true"],
  ["was killed in spite of init", { hasInit: true, hadInit: true }, "stop_grace_period"],
  ["is replaced by one with init", { hasInit: true }, null],
  ["exited on its stop signal", { exitCode: 143 }, null],
  ["has failed", { state: "failed" }, null],
  ["has no grace period", { graceNs: 0 }, null],
  ["delayed no other", { order: "start-first" }, null],
  ["was killed before the deployment", { endedAt: "2026-01-01T00:00:05Z" }, null],
])("the advice for a task that %s", (_, changes, advice) => {
  const { order, hasInit, hadInit, graceNs, state, exitCode, endedAt } = { ...usual, ...changes };
  const TaskTemplate = { ContainerSpec: { Init: hasInit } };
  const service = { ID: "s", Spec: { Name: "web", UpdateConfig: { Order: order }, TaskTemplate } };
  const task = {
    ServiceID: "s",
    Spec: { ContainerSpec: { Init: hadInit, StopGracePeriod: graceNs } },
    Status: { State: state, Timestamp: endedAt, ContainerStatus: { ExitCode: exitCode } },
  };
  expect(
    describeKilledTasks([service as ServiceJson], [task as TaskJson], "2026-01-01T00:00:10Z"),
  ).toEqual(advice === null ? [] : [expect.stringContaining(advice)]);
});
