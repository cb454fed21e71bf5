import { expect, test } from "vitest";
import { Timeouts } from "../lib/timeouts.ts";
import type { RaftStatus } from "../raft/types.ts";
import { tickMs } from "./limits.ts";
import { LeaderWatch } from "./raft-leader-watch.ts";
import { createTestClock } from "./testing/clock.ts";

/** Creates the watch of a follower whose leader "a" has just sent its last message. */
function createWatch(id: string, answersProbe: (number: number) => boolean, slowdown = 1) {
  const clock = createTestClock();
  const status = { id, role: "follower", leader: "a", membership: { voters: ["a", "b", "c"] } };
  const state = { messageAt: clock.now(), probes: 0, lostAfterMs: [] as number[] };
  const timing = {
    get silentMs() {
      return clock.now() - state.messageAt;
    },
  };
  const watch = new LeaderWatch({
    core: { status: () => status as unknown as RaftStatus },
    clock,
    timing,
    timeouts: new Timeouts(clock, slowdown),
    endOfTurn: (work) => work(),
    probePeer: async () => answersProbe(++state.probes),
  });
  const run = async (durationMs: number): Promise<void> => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += tickMs) {
      await clock.advance(tickMs);
      watch.check(() => state.lostAfterMs.push(timing.silentMs));
    }
  };
  return { clock, state, run };
}

test.each([
  ["the follower that campaigns first", "b", 1, 1_000],
  ["another follower", "c", 1, 960],
  ["a follower with --slowdown", "b", 3, 3_000],
])("%s gives up a leader whose host is off once", async (_, id, slowdown, expectedMs) => {
  const { state, run } = createWatch(id, () => false, slowdown);
  await run(5_000);
  expect(state.lostAfterMs).toEqual([expectedMs]);
});

test("one answered probe keeps the leader, and ends the probes", async () => {
  const { state, run } = createWatch("b", (number) => number === 4);
  await run(5_000);
  expect(state).toMatchObject({ probes: 4, lostAfterMs: [] });
});

test("a message ends a silence, and the next silence is timed from it", async () => {
  const { clock, state, run } = createWatch("b", () => false);
  await run(900);
  state.messageAt = clock.now();
  await run(900);
  expect(state.lostAfterMs).toEqual([]);
  await run(200);
  expect(state.lostAfterMs).toEqual([1_000]);
});
