import { expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { BuildQueue } from "./queue.ts";

/** A name in lower case has a low priority. */
test.for([
  ["ABC", "ABC"],
  ["abc", "abc"],
  ["abCdE", "aCEbd"],
])("the builds %s run in the order %s, one at a time", async ([names = "", expected = ""]) => {
  const queue = new BuildQueue(systemClock);
  let events = "";
  const build = async (name: string) => {
    const leave = await queue.enter(async () => {}, new AbortController().signal, name >= "a");
    events += name;
    await new Promise(setImmediate);
    events += name;
    leave();
  };
  await Promise.all([...names].map(build));
  expect(events).toBe(expected.replace(/./g, "$&$&"));
});
