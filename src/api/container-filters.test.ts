import { expect, test } from "vitest";
import { systemClock } from "../io/host/system-clock.ts";
import { plainHostConfig } from "../model/host-config.ts";
import { prunableContainers } from "./container-filters.ts";

test.each([
  ["task", "created", 0],
  ["task", "exited", 1],
  ["standalone container", "created", 1],
  ["standalone container", "running", 0],
])("a prune with a %s that is %s removes %i", async (kind, state, count) => {
  const container = { state, labels: {}, ...(kind !== "task" && { host: plainHostConfig }) };
  const backend = { containers: { list: async () => [container] } };
  const context = { backend, clock: systemClock } as unknown as Parameters<
    typeof prunableContainers
  >[0];
  expect(await prunableContainers(context, "")).toHaveLength(count);
});
