import { expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import type { ContainerRestart } from "../../model/host-config.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { instant } from "../../model/testing/rows.ts";
import { nextDelayMs, restartDelayMs, startsWithDaemon } from "./restarts.ts";

function having(
  name: ContainerRestart["name"],
  most = 0,
  over: Partial<Container> = {},
): Container {
  const host = aHostConfig({ restart: { name, maximumRetryCount: most } });
  return { host, startedAt: instant(1), ...over } as Container;
}

test.each([
  ["no", 0, 0, 1, null],
  ["always", 0, 0, 0, 100],
  ["always", 0, 500, 1, 100],
  ["unless-stopped", 0, 0, 0, 100],
  ["on-failure", 0, 0, 0, null],
  ["on-failure", 0, 500, 1, 100],
  ["on-failure", 3, 2, 1, 100],
  ["on-failure", 3, 3, 1, null],
] as const)(
  "%s:%i after %i restarts and exit code %i",
  (name, most, restartCount, exitCode, want) => {
    const end = { exitCode, ranMs: 5, waitedMs: 0 };
    expect(restartDelayMs(having(name, most, { restartCount }), end)).toBe(want);
    expect(
      restartDelayMs(having(name, most, { restartCount, stoppedByUser: true }), end),
    ).toBeNull();
  },
);

test("the delay doubles up to one minute and resets after a run of ten seconds", () => {
  const waits = [0];
  while (waits.length < 13) waits.push(nextDelayMs(waits.at(-1) ?? 0));
  expect(waits.slice(1, 4)).toEqual([100, 200, 400]);
  expect(waits.slice(-2)).toEqual([60_000, 60_000]);
  const end = { exitCode: 1, waitedMs: 3_200 };
  expect(restartDelayMs(having("always"), { ...end, ranMs: 9_999 })).toBe(6_400);
  expect(restartDelayMs(having("always"), { ...end, ranMs: 10_000 })).toBe(100);
});

test.each([
  ["no", {}, false],
  ["always", {}, true],
  ["always", { stoppedByUser: true }, true],
  ["always", { startedAt: null }, false],
  ["unless-stopped", {}, true],
  ["unless-stopped", { stoppedByUser: true }, false],
  ["on-failure", {}, false],
  ["on-failure", { restarting: true }, true],
] as const)(
  "whether a container with policy %s and state %j starts with the daemon: %s",
  (name, over, want) => {
    expect(startsWithDaemon(having(name, 0, over))).toBe(want);
  },
);
