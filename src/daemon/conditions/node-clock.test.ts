import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { corrected, type InstantMs } from "../../lib/clock.ts";
import { silentLog } from "../../lib/log.ts";
import { requireSigningTime } from "../../model/clock-doubt.ts";
import { NodeClock } from "./node-clock.ts";

const [minuteMs, hourMs, monthMs] = [60_000, 3_600_000, 720 * 3_600_000];

/** A host whose daemon has started. */
async function createHost() {
  const folder = mkdtempSync(join(tmpdir(), "shoal-clock-"));
  const time = { bootId: "first", wallMs: Date.UTC(2030, 0), uptimeMs: hourMs };
  const open = () =>
    NodeClock.open({
      path: join(folder, "clock.json"),
      bootId: time.bootId,
      readUptimeMs: () => time.uptimeMs,
      clock: {
        now: () => time.wallMs as InstantMs,
        wakeAt: () => () => {},
        monotonic: { now: () => time.uptimeMs as InstantMs, wakeAt: () => () => {} },
      },
      log: silentLog,
    });
  let clock = await open();
  onTestFinished(() => clock.flush().then(() => rmSync(folder, { recursive: true })));
  return {
    time,
    corrected: () => corrected(clock.clock),
    hear: (offsetMs: number, confirmedTimeMs?: number) =>
      clock.noteSwarmTime(offsetMs, confirmedTimeMs),
    /** Lets time pass, and returns the kind of the doubt. */
    judgeAfter(durationMs: number) {
      time.wallMs += durationMs;
      time.uptimeMs += durationMs;
      return clock.findDoubt()?.kind ?? "trusted";
    },
    async restart(change: Partial<typeof time> = {}) {
      await clock.flush();
      Object.assign(time, change);
      clock = await open();
    },
  };
}

test.for([monthMs, -monthMs])("a jump of %d ms is doubted until it is undone", async (jumpMs) => {
  const host = await createHost();
  expect(host.judgeAfter(monthMs)).toBe("trusted");
  host.time.wallMs += jumpMs;
  expect(host.judgeAfter(0)).toBe("jump");
  await host.restart();
  expect(host.judgeAfter(hourMs)).toBe("jump");
  host.time.wallMs -= jumpMs;
  expect(host.judgeAfter(0)).toBe("trusted");
});

test.for<[string, number, boolean, string]>([
  ["a jump while the daemon is stopped", 5 * minuteMs, false, "jump"],
  ["a reboot", 5 * minuteMs, true, "trusted"],
  ["a boot with a clock that is ahead", monthMs, true, "jump"],
  ["a boot with a clock that is behind", -hourMs, true, "jump"],
])("the next daemon judges %s", async ([, gapMs, isReboot, expected]) => {
  const host = await createHost();
  const boot = isReboot && { bootId: "second", uptimeMs: 10_000 };
  await host.restart({ wallMs: host.time.wallMs + gapMs, ...boot });
  expect(host.judgeAfter(0)).toBe(expected);
});

test("a corrected clock is trusted a minute after the other nodes agree", async () => {
  const host = await createHost();
  const before = host.time.wallMs;
  host.hear(0, before);
  host.time.wallMs += monthMs;
  // This confirmation was on its way during the jump.
  host.hear(0, before);
  expect(host.judgeAfter(30_000)).toBe("offset");
  host.hear(0, host.time.wallMs);
  expect(host.judgeAfter(30_000)).toBe("jump");
  expect(host.judgeAfter(30_000)).toBe("trusted");
});

test("a node alone trusts a new time after a day, also across reboots", async () => {
  const host = await createHost();
  host.time.wallMs += monthMs;
  host.hear(0);
  expect(host.judgeAfter(23 * hourMs)).toBe("jump");
  await host.restart({ bootId: "second", uptimeMs: 10_000 });
  expect(host.judgeAfter(hourMs)).toBe("trusted");
});

test("a clock that differs from the other nodes is doubted for as long as it does", async () => {
  const host = await createHost();
  for (let round = 0; round < 10; round++) {
    host.hear(2 * hourMs);
    expect(host.judgeAfter(15_000)).toBe("offset");
  }
  // Other nodes cannot set this node's time.
  expect(host.corrected().now()).toBe(host.time.wallMs);
  expect(() => requireSigningTime(host.corrected())).toThrow("clock is 2 hours ahead of the other");
  await host.restart();
  expect(host.judgeAfter(minuteMs)).toBe("jump");
  host.time.wallMs -= 2 * hourMs;
  expect(host.judgeAfter(0)).toBe("trusted");
});

test.for([monthMs, -monthMs])(
  "the corrected clock leaves out a jump of %d ms while the other nodes dispute it",
  async (jumpMs) => {
    const host = await createHost();
    const before = host.time.wallMs;
    host.hear(0, before);
    host.time.wallMs += jumpMs;
    expect(requireSigningTime(host.corrected())).toBe(before);
    host.hear(jumpMs);
    expect(host.corrected().now()).toBe(before);
    // The node has lost its leader, so it may be the first whose clock was corrected.
    expect(host.judgeAfter(minuteMs)).toBe("jump");
    expect(requireSigningTime(host.corrected())).toBe(host.time.wallMs);
  },
);
