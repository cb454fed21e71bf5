import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { waitForDrain } from "./drained.ts";

test("each wait removes its listeners", async () => {
  const stream = new PassThrough({ highWaterMark: 1 });
  const count = () =>
    ["drain", "close", "error"].reduce((sum, event) => sum + stream.listenerCount(event), 0);
  const before = count();
  for (let turn = 0; turn < 20; turn++) {
    expect(stream.write("xx")).toBe(false);
    const waiting = waitForDrain(stream);
    stream.read();
    await waiting;
  }
  expect(count()).toBe(before);
  stream.write("xx");
  const last = waitForDrain(stream);
  stream.destroy();
  await last;
});
