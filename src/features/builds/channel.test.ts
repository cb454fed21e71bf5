import { duplexPair, PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { createTestClock } from "../../manager/testing/clock.ts";
import { Channel, silenceMsMax } from "./channel.ts";

function openOneSide() {
  const [input, clock] = [new PassThrough(), createTestClock()];
  return { input, clock, channel: new Channel(input, new PassThrough(), "node a", clock) };
}

test("messages and data arrive in order, also after the sender has closed", async () => {
  const clock = createTestClock();
  const [near, far] = duplexPair();
  const [a, b] = [new Channel(near, near, "b", clock), new Channel(far, far, "a", clock)];
  const large = Buffer.alloc(3 * 1024 * 1024, 7);
  const sending = (async () => {
    await a.sendData(large);
    await a.send({ last: true });
    a.close();
  })();
  expect((await b.receiveData()).equals(large)).toBe(true);
  await sending;
  expect(await b.receiveMessage()).toEqual({ last: true });
  await expect(b.receive()).rejects.toThrow("the connection to a was lost");
});

test("a silent peer is lost, and heartbeats keep an idle one", async () => {
  const { input, clock, channel } = openOneSide();
  await clock.advance(silenceMsMax);
  await new Promise((resolve) => input.once("data", resolve).write(Buffer.alloc(5)));
  await clock.advance(silenceMsMax);
  expect(channel.signal.aborted).toBe(false);
  await clock.advance(silenceMsMax);
  await expect(channel.receive()).rejects.toThrow("node a was lost: it has not responded");
});

test("a frame that is too large ends the connection, and an error quotes no malformed message", async () => {
  const { input, channel } = openOneSide();
  for (const byte of [0, 0, 0, 6, 1, ...Buffer.from("sesame")]) input.write(Buffer.of(byte));
  await expect(channel.receive()).rejects.toThrow(/^a message of a build is not a JSON object$/);
  input.write(Buffer.of(255, 0, 0, 0, 2));
  await expect(channel.receive()).rejects.toThrow("exceeds the limit");
});
