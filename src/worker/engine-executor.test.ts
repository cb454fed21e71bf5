import { expect, test } from "vitest";
import { taskContainerId } from "../model/task-container-id.ts";
import { createEngineExecutor, type EngineExecutorOptions } from "./engine-executor.ts";
import { FakeClock } from "./testing/fake-clock.ts";

/** Stops a task with a grace period of 10 s, whose clients never leave. Returns the steps. */
async function stop(state: string, routedAddress?: string): Promise<readonly string[]> {
  const clock = new FakeClock();
  const steps: string[] = [];
  const engine = {
    list: async () => [{ id: taskContainerId("t1"), state, pid: 7, networks: ["a"] }],
    stop: async (_id: string, graceMs: number) => void steps.push(`stop ${graceMs}`),
    wait: async () => null,
  };
  const waitForDrain = async (_pid: number, timeoutMs: number, address = "all") => {
    steps.push(`wait ${timeoutMs} for ${address}`);
    await clock.advance(timeoutMs);
  };
  const options = { engine, clock, waitForDrain } as unknown as EngineExecutorOptions;
  await createEngineExecutor(options).shutdown("t1", 10_000, 1_000, routedAddress);
  return steps;
}

test("the requests of the proxies get a grace period, which does not shorten the task's own", async () => {
  const usual = ["wait 1000 for all", "stop 9000"];
  expect(await stop("running")).toEqual(usual);
  expect(await stop("running", "10.0.0.2")).toEqual(["wait 10000 for 10.0.0.2", ...usual]);
  expect(await stop("exited", "10.0.0.2")).toEqual(["stop 10000"]);
});
