import { expect, test } from "vitest";
import { after } from "../../lib/clock.ts";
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
  const offsets = new ClockOffsets({
    clock,
    sessions: () => sessions,
    countLiveNodes: () => skews.length,
  });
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

/** A leader and the other nodes. `skews[0]` is the error of the leader's clock. */
function createSwarm(nodeCount: number) {
  const real = createTestClock();
  const skews: number[] = Array(nodeCount).fill(0);
  const confirmed: (number | undefined)[] = [];
  const sessions = skews.map((_, index) => ({
    channel: {
      send: (message: ToAgent) => {
        if (message.kind === "clock-offset") confirmed[index] = message.confirmedTimeMs;
      },
    } as unknown as Session["channel"],
  }));
  const clock = { ...real, monotonic: real, now: () => after(real.now(), skews[0] ?? 0) };
  const offsets = new ClockOffsets({
    clock,
    sessions: () => sessions,
    countLiveNodes: () => nodeCount,
  });
  const report = (index: number) =>
    offsets.note(sessions[index] as Session, real.now() + (skews[index] ?? 0));
  const settle = async () => {
    for (let round = 0; round < 5; round++) {
      for (const index of skews.keys()) report(index);
      await real.advance(3_000);
    }
  };
  return { real, skews, confirmed, offsets, report, settle };
}

const hoursMs = 7_200_000;

test.for([
  [2, hoursMs],
  [3, hoursMs],
  [3, -hoursMs],
] as const)(
  "the leader of %d nodes is doubted from the moment of its jump by %d ms until its correction",
  async ([nodeCount, offsetMs]) => {
    const { skews, offsets, confirmed, settle } = createSwarm(nodeCount);
    await settle();
    skews[0] = offsetMs;
    expect(offsets.findDoubt()).toEqual({ kind: "offset", offsetMs });
    await settle();
    expect([offsets.findDoubt(), confirmed[0]]).toEqual([{ kind: "offset", offsetMs }, undefined]);
    skews[0] = 0;
    expect(offsets.findDoubt()).toBeNull();
  },
);

test.for([1, 3])("the leader is trusted after the clocks of all %d nodes moved", async (count) => {
  const { real, skews, offsets, confirmed, settle } = createSwarm(count);
  await settle();
  skews.fill(hoursMs);
  await settle();
  expect(offsets.findDoubt()).toBeNull();
  const isConfirmed = (timeMs = 0) => timeMs > real.now() + hoursMs / 2;
  expect(confirmed.map(isConfirmed)).toEqual(skews.map(() => count > 1));
});

test("a new leader is not trusted before a majority has told its time, or 10 s have passed", async () => {
  const [wrong, alone] = [createSwarm(3), createSwarm(3)];
  wrong.skews[0] = hoursMs;
  const kinds = [0, 1, 2].map((index) => {
    wrong.report(index);
    return wrong.offsets.findDoubt()?.kind;
  });
  expect(kinds).toEqual(["unmeasured", "unmeasured", "offset"]);
  alone.report(0);
  await alone.real.advance(10_000);
  expect(alone.offsets.findDoubt()).toBeNull();
});

test("the median is not calculated again for each of many returning nodes", () => {
  const clock = createTestClock();
  const sessions: Pick<Session, "channel">[] = [];
  let samplesRead = 0;
  const readSessions = () => {
    samplesRead += sessions.length;
    return sessions;
  };
  const offsets = new ClockOffsets({ clock, sessions: readSessions, countLiveNodes: () => 2_000 });
  while (sessions.length < 2_000) {
    const session = { channel: { send: () => {} } as unknown as Session["channel"] };
    sessions.push(session);
    for (let sample = 0; sample < 3; sample++) offsets.note(session, clock.now());
  }
  expect(samplesRead).toBeLessThan(40 * sessions.length);
  expect(offsets.findDoubt()).toBeNull();
});
