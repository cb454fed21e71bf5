import { expect, test } from "vitest";
import { silentLog } from "../lib/log.ts";
import { Session, type SessionOptions } from "./session.ts";
import { FakeClock, settle } from "./testing/fake-clock.ts";
import { FakeManager } from "./testing/fakes.ts";

/** Creates a session with a slowdown of five. The random source always returns the midpoint. */
async function slowed(addresses = ["m1"]) {
  const clock = new FakeClock();
  const managers: FakeManager[] = [];
  const last = () => managers.at(-1) ?? new FakeManager();
  const dials: string[] = [];
  const busy = new Set<string>();
  new Session({
    connect: async (address, slowdown) => {
      dials.push(`${address} x${slowdown}`);
      if (busy.has(address)) await new Promise(() => {});
      managers.push(new FakeManager());
      return last().channel;
    },
    managers: () => addresses,
    ownAddress: () => "w1",
    hello: () => ({ kind: "hello" }) as ReturnType<SessionOptions["hello"]>,
    receive: () => {},
    onState: () => {},
    onGoodbye: () => {},
    load: () => null,
    clock,
    random: { below: (limit) => Math.floor(limit / 2), id: () => "id" },
    log: silentLog,
  }).start();
  await settle();
  last().welcome();
  last().sendToAgent({ kind: "pace", slowdown: 5 });
  const beats = () => last().received.filter(({ kind }) => kind === "heartbeat").length;
  return { clock, managers, last, beats, dials, busy };
}

test("a slowed agent sends a heartbeat immediately, and then at the longer period", async () => {
  const { clock, beats } = await slowed();
  await clock.advance(4_900);
  expect(beats()).toBe(2);
  await clock.advance(200);
  expect(beats()).toBe(3);
});

test("slowed agents do not all dial at once, and follow one redirect after each wait", async () => {
  const { clock, managers, last } = await slowed();
  const dialsAfter = async (ms: number): Promise<number> => {
    last().sendToAgent({ kind: "goodbye", reason: "not-leader", leader: "m2" });
    await clock.advance(ms);
    return managers.length;
  };
  expect(await dialsAfter(4_900)).toBe(1);
  expect(await dialsAfter(200)).toBe(2);
  expect(await dialsAfter(1)).toBe(3);
  expect(await dialsAfter(4_900)).toBe(3);
});

test("a slowed agent whose manager dies dials another within that manager's share of the wait", async () => {
  const { clock, last, dials } = await slowed(["m1", "m2", "m3", "m4"]);
  last().close("gone");
  await clock.advance(1_200);
  expect(dials).toEqual(["m3 x1"]);
  await clock.advance(100);
  expect(dials).toEqual(["m3 x1", "m2 x5"]);
});

test("a slowed agent waits for a busy leader, because a follower would only redirect it", async () => {
  const { clock, last, dials, busy } = await slowed();
  busy.add("m2");
  last().sendToAgent({ kind: "goodbye", reason: "not-leader", leader: "m2" });
  await clock.advance(19_000);
  expect(dials).toEqual(["m1 x1", "m2 x5"]);
});

test("the agent uses the welcome's heartbeat period if the leader sends no pace", async () => {
  const { clock, last, beats } = await slowed();
  last().close("gone");
  await clock.advance(5_000);
  last().welcome();
  await clock.advance(1_000);
  expect(beats()).toBe(2);
});

test("a slowed agent gives a late leader two periods to answer", async () => {
  const { clock, last } = await slowed();
  const leader = last();
  leader.answersHeartbeats = false;
  await clock.advance(14_900);
  expect(leader.closeReason).toBeNull();
  await clock.advance(200);
  expect(leader.closeReason).toBe("the agent moved to another connection");
});

test("an agent keeps a late connection until another is open, and stays if the reply comes first", async () => {
  const { clock, last, busy, dials } = await slowed();
  const manager = last();
  manager.answersHeartbeats = false;
  busy.add("m1");
  await clock.advance(16_000);
  expect([dials.length, manager.closeReason]).toEqual([2, null]);
  manager.sendToAgent({ kind: "heartbeat-reply", sequence: 3 });
  manager.answersHeartbeats = true;
  await clock.advance(120_000);
  expect([dials.length, manager.closeReason]).toEqual([2, null]);
  expect(manager.received).toContainEqual({ kind: "heartbeat", sequence: 6, patience: 3 });
  expect(manager.received.at(-1)).not.toHaveProperty("patience");
});

test("an agent answers a reopen with a new hello on the same connection", async () => {
  const { last, dials } = await slowed();
  last().sendToAgent({ kind: "reopen" });
  expect(last().received.at(-1)).toMatchObject({ kind: "hello", attempt: 2 });
  expect(dials).toHaveLength(1);
});
