import { expect, test } from "vitest";
import type { ToAgent } from "../../wire/session.ts";
import { createTestClock } from "../testing/clock.ts";
import { ClockOffsets } from "./clock-offsets.ts";
import type { Session } from "./session.ts";

/** Each node's clock is `skews[i]` ahead of the leader's. Returns the offsets that each is told. */
async function measure(skews: readonly number[], delayMs = (_round: number) => 0) {
  const clock = createTestClock();
  const told = skews.map((): number[] => []);
  const sessions = told.map((offsets) => ({
    channel: {
      send: (message: ToAgent) => message.kind === "clock-offset" && offsets.push(message.offsetMs),
    } as unknown as Session["channel"],
  }));
  const offsets = new ClockOffsets(clock, () => sessions);
  for (let round = 0; round < 10; round++) {
    for (const [index, session] of sessions.entries()) {
      offsets.note(session, clock.now() + (skews[index] ?? 0) - (index === 1 ? delayMs(round) : 0));
    }
    await clock.advance(3_000);
  }
  return told;
}

test.for<[string, number[], number[][]]>([
  ["a worker", [0, 60_000, 0], [[0], [60_000], [0]]],
  ["the leader", [0, -60_000, -60_000], [[60_000], [0], [0]]],
  ["the other of two nodes", [0, -60_000], [[0], [-60_000]]],
])("a wrong clock on %s is reported once, to that node", async ([, skews, told]) => {
  expect(await measure(skews)).toEqual(told);
});

test("delayed heartbeats are not mistaken for a late clock", async () => {
  expect(await measure([0, 0, 0], (round) => (round % 3 === 0 ? 0 : 20_000))).toEqual([
    [0],
    [0],
    [0],
  ]);
});
