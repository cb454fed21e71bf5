// Checks that a slow step frees its caller, runs once, and delivers its result to a later call.
import { expect, test } from "vitest";
import { createTestClock } from "../../manager/testing/clock.ts";
import { SlowSteps, slowStepMs } from "./slow-steps.ts";

function startSlowStep() {
  const clock = createTestClock();
  const steps = new SlowSteps(clock);
  const attempts: { finish(error?: Error): void; signal: AbortSignal }[] = [];
  const call = async (id: string, waitMs: number) => {
    const outcome = steps
      .run(id, async (waitFor, signal) => {
        const error = await waitFor(
          "the server",
          () => new Promise<Error | undefined>((finish) => attempts.push({ finish, signal })),
        );
        if (error !== undefined) throw error;
        return "done";
      })
      .catch((error: Error) => error.message);
    await clock.advance(waitMs);
    return await outcome;
  };
  return { steps, attempts, call };
}

test.each([
  [undefined, "done"],
  [new Error("refused"), "refused"],
])(
  "a step that ends with %s runs once, and a later call gets its result",
  async (error, result) => {
    const { attempts, call } = startSlowStep();
    expect(await call("a", slowStepMs)).toBe("waiting for the server");
    expect(await call("a", 0)).toBe("waiting for the server");
    attempts[0]?.finish(error);
    await new Promise(setImmediate);
    expect([await call("a", 0), attempts.length]).toEqual([result, 1]);
  },
);

test("further tasks hardly wait for something that is known to be slow", async () => {
  const { call } = startSlowStep();
  await call("a", slowStepMs);
  expect(await call("b", slowStepMs / 10)).toBe("waiting for the server");
});

test("a canceled operation is told so, and is forgotten when it ends", async () => {
  const { steps, attempts, call } = startSlowStep();
  await call("a", slowStepMs);
  expect([steps.cancel("a"), attempts[0]?.signal.aborted]).toEqual([true, true]);
  attempts[0]?.finish();
  await new Promise(setImmediate);
  expect(steps.cancel("a")).toBe(false);
});
