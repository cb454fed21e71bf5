import { expect, test } from "vitest";
import { createTestClock } from "../manager/testing/clock.ts";
import { createEventLog } from "./event-log.ts";

test.for<[bigint | null, bigint | null, number]>([
  [0n, null, 1],
  [null, 10n ** 19n, 1],
  [null, null, 0],
])("with since %s and until %s, %i past events are read", async ([sinceNs, untilNs, count]) => {
  const log = createEventLog(createTestClock());
  log.publish({ type: "container", action: "start", actorId: "a", attributes: {}, scope: "local" });
  const events = [];
  const query = { sinceNs, untilNs, signal: AbortSignal.abort() };
  for await (const event of log.read(query)) events.push(event);
  expect(events).toHaveLength(count);
});
