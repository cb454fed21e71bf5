import { expect, test } from "vitest";
import type { Channel } from "../../wire/channel.ts";
import type { RelayBatch } from "../../wire/relay.ts";
import { createTestChannel } from "../testing/channel.ts";
import { createTestClock } from "../testing/clock.ts";
import { chunkBytesMax, keepaliveMs, queuedBytesMax, windowBytes } from "./limits.ts";
import { Multiplexer } from "./multiplexer.ts";

/**
 * Creates both ends of a relay connection. Batches are delivered only when `exchange` is called.
 */
function connect() {
  const clock = createTestClock();
  const [up, down] = [0, 1].map(() => createTestChannel<RelayBatch, RelayBatch>());
  if (up === undefined || down === undefined) throw new Error("two channels were created");
  const received: string[] = [];
  const parts = { clock, silenceMs: () => 4_000, onClose: () => {} };
  const follower = new Multiplexer<string, string>({ ...parts, channel: up.channel });
  const leader = new Multiplexer<string, string>({
    ...parts,
    channel: down.channel,
    onStream(stream, { nodeId }) {
      stream.onMessage((message) => received.push(`${nodeId}: ${message.length}`));
      stream.onClose((reason) => received.push(`${nodeId}: ${reason}`));
    },
  });
  follower.start();
  leader.start();
  const open = (nodeId: string): Channel<string, string> =>
    follower.open({ nodeId, role: "worker", address: "192.0.2.7" });
  const exchange = async (rounds: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      await clock.advance(1);
      for (const batch of up.sent.splice(0)) down.deliver(batch);
      for (const batch of down.sent.splice(0)) up.deliver(batch);
    }
  };
  return { clock, up, down, follower, leader, received, open, exchange };
}

test("a long message does not delay other streams, and each stream keeps its order", async () => {
  const { open, exchange, received } = connect();
  const [big, small] = [open("big"), open("small")];
  big.send("x".repeat(3 * windowBytes));
  big.send("x");
  big.close("done");
  small.send("xx");
  await exchange(1);
  expect(received).toEqual(["small: 2"]);
  await exchange(10);
  expect(received.slice(1)).toEqual([`big: ${3 * windowBytes}`, "big: 1", "big: done"]);
});

test("no more than the window is sent without an acknowledgement", async () => {
  const { clock, open, up } = connect();
  open("n1").send("x".repeat(4 * windowBytes));
  await clock.advance(1_000);
  const frames = up.sent.flatMap((batch) => batch.frames);
  const bytes = frames.reduce((sum, one) => sum + (one.kind === "data" ? one.bytes.length : 0), 0);
  expect(bytes).toBeGreaterThan(windowBytes - chunkBytesMax);
  expect(bytes).toBeLessThanOrEqual(windowBytes + chunkBytesMax);
});

test("a full queue closes only the stream that filled it", async () => {
  const { open, exchange, received } = connect();
  const [flooding, calm] = [open("flooding"), open("calm")];
  await exchange(1);
  for (let part = 0; part < 8; part++) flooding.send("x".repeat(queuedBytesMax / 8));
  calm.send("xx");
  await exchange(1);
  expect(received).toEqual([
    `flooding: more than ${queuedBytesMax} bytes are queued for the relay connection`,
    "calm: 2",
  ]);
});

test("silence counts as a stall, and closes the connection with its streams at the limit", async () => {
  const { clock, open, exchange, leader, received } = connect();
  open("n1");
  await exchange(1);
  await clock.advance(3_000);
  expect([leader.isClosed, leader.stalledMs]).toEqual([false, 3_000 - 2 * keepaliveMs]);
  await clock.advance(1_300);
  expect(received).toEqual([
    "n1: the relay connection closed: the other manager was silent for 4000 ms",
  ]);
});

test.each([
  null,
  { frames: 1, acknowledgedBytes: 0 },
  { frames: [null], acknowledgedBytes: 0 },
  { frames: [{ kind: "data", stream: 1, bytes: "text" }], acknowledgedBytes: 0 },
  { frames: [{ kind: "open", stream: 1, peer: { nodeId: 7 } }], acknowledgedBytes: 0 },
])("the malformed batch %j closes the connection", (batch) => {
  const { down } = connect();
  down.deliver(batch as unknown as RelayBatch);
  expect(down.closed()).toBe("a relay message is malformed");
});

test("Raft messages replace most keepalives, but do not hide a stalled connection", async () => {
  const { clock, up, follower, leader, open, exchange } = connect();
  open("n1");
  await exchange(1);
  const runRaft = async (periods: number): Promise<void> => {
    for (let period = 0; period < periods; period++) {
      for (const end of [follower, leader]) end.noteRaftMessage();
      await clock.advance(keepaliveMs);
    }
  };
  await runRaft(4);
  expect(up.sent).toHaveLength(1);
  expect(leader.stalledMs).toBe(0);
  await runRaft(8);
  expect(leader.stalledMs).toBeGreaterThan(1_000);
});

test("a connection without sessions sends few keepalives, and is still closed if it stalls", async () => {
  const { clock, up, down, follower, leader, exchange } = connect();
  await exchange(1);
  let batches = 0;
  const runRaft = async (durationMs: number, isDelivered: boolean): Promise<void> => {
    for (let passedMs = 0; passedMs < durationMs; passedMs += keepaliveMs) {
      for (const end of [follower, leader]) end.noteRaftMessage();
      await clock.advance(keepaliveMs);
      if (!isDelivered) continue;
      batches += up.sent.length;
      for (const batch of up.sent.splice(0)) down.deliver(batch);
      for (const batch of down.sent.splice(0)) up.deliver(batch);
    }
  };
  await runRaft(20_000, true);
  expect([batches, leader.stalledMs, leader.timeoutMultiplier]).toEqual([4, 0, 1]);
  await runRaft(9_500, false);
  expect([leader.isClosed, follower.isClosed]).toEqual([true, true]);
});

test("a release that expects a keepalive each second gets it without sessions too", async () => {
  const { clock, up, follower } = connect();
  up.deliver({ frames: [], acknowledgedBytes: 0, countsRaft: true });
  up.sent.length = 0;
  for (let period = 0; period < 8; period++) {
    follower.noteRaftMessage();
    await clock.advance(keepaliveMs);
  }
  expect(up.sent).toHaveLength(2);
});

test("an earlier release gets every keepalive", async () => {
  const { clock, up, follower } = connect();
  up.deliver({ frames: [], acknowledgedBytes: 0 });
  up.sent.length = 0;
  for (let period = 0; period < 4; period++) {
    follower.noteRaftMessage();
    await clock.advance(keepaliveMs);
  }
  expect(up.sent).toHaveLength(4);
});
