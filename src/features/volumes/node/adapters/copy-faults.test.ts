/** A copy ends when its connection or one of its programs does. The programs need root. */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { hasRootAndCore } from "../../../../io/testing/host.ts";
import { copyVolume } from "./copy-client.ts";
import { idleMsMax, pingIntervalMs, silentMsMax, watchIntervalMs } from "./limits.ts";
import { type Carrier, CopyFixture, carriers } from "./testing/copy-fixture.ts";

const content = randomBytes(16 * 1024 ** 2);
/** An argument of the program on each side. */
const programs = {
  core: { source: "\0send\0", target: "\0receive\0" },
  rsync: { source: "--daemon", target: "rsync://source" },
};
const sides = ["source", "target"] as const;

beforeEach(() => void vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] }));
afterEach(() => void vi.useRealTimers());

/** Starts a copy, and holds it after its first MiB. */
async function startCopy(carrier: Carrier) {
  const fixture = await CopyFixture.create(carrier);
  await writeFile(join(fixture.source, "file"), content);
  const held = fixture.holdAfter(1024 ** 2);
  const outcome = copyVolume(fixture.session, "live", () => {}).then(() => "copied", String);
  await held;
  const find = (side: "source" | "target") => fixture.findPrograms(programs[carrier][side]);
  const signal = async (side: "source" | "target", name: NodeJS.Signals) =>
    process.kill((await find(side))[0] ?? Number.NaN, name);
  const isGone = async (side: "source" | "target") => (await find(side)).length === 0;
  return { fixture, outcome, signal, isGone };
}

/** Polls without advancing the fake intervals, which `vi.waitFor` would do. */
async function until(condition: () => Promise<boolean> | boolean): Promise<void> {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 2));
}

/** Lets the limit for silence pass again and again, until the copy has ended. */
function advanceUntil(outcome: Promise<string>): Promise<string> {
  const timer = setTimeout(() => {
    vi.advanceTimersByTime(silentMsMax + watchIntervalMs);
    timer.refresh();
  }, 10);
  return outcome.finally(() => clearTimeout(timer));
}

describe.runIf(hasRootAndCore).each(carriers)("with %s", (carrier) => {
  test("a closed connection fails the copy, and no program remains", async () => {
    const { fixture, outcome, isGone } = await startCopy(carrier);
    fixture.disconnect();
    expect(await outcome).toContain("the connection between the nodes was closed");
    for (const side of sides) await until(() => isGone(side));
  });

  test.for(sides)("killing the program on the %s fails the copy", async (side) => {
    const { fixture, outcome, signal } = await startCopy(carrier);
    await signal(side, "SIGKILL");
    fixture.release();
    expect(await outcome).toMatch(side === "source" ? /was closed/ : /failed: /);
  });

  test("a silent link fails the copy", async () => {
    const { fixture, outcome } = await startCopy(carrier);
    fixture.cut();
    expect(await advanceUntil(outcome)).toContain("has not responded for 20s");
  });

  test("the source stops serving when the managers end the job", async () => {
    const { fixture, outcome, isGone } = await startCopy(carrier);
    fixture.isAssigned = false;
    vi.advanceTimersByTime(watchIntervalMs);
    await until(() => isGone("source"));
    fixture.release();
    expect(await outcome).toContain("was closed");
  });

  test("the containers are resumed when the connection closes during a pause", async () => {
    const fixture = await CopyFixture.create(carrier);
    fixture.beforeFreeze = async () => fixture.disconnect();
    const resumed = new Promise<void>((resolve) => {
      fixture.afterFreeze = async () => {
        fixture.beforeFreeze = () => Promise.reject(new Error("was closed before"));
        resolve();
      };
    });
    await expect(copyVolume(fixture.session, "standby", () => {})).rejects.toThrow("was closed");
    await resumed;
  });
});

test.runIf(hasRootAndCore).for(sides)(
  "a program that hangs on the %s fails the copy, and is killed",
  async (side) => {
    const { fixture, outcome, signal, isGone } = await startCopy("core");
    await signal(side, "SIGSTOP");
    fixture.release();
    expect(await advanceUntil(outcome)).toMatch(/has not responded for 20s|was closed/);
    await until(() => isGone(side));
  },
);

/** Advances the time while the source answers every ping. */
async function advanceWithPings(fixture: CopyFixture, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 2 * pingIntervalMs) {
    const { closedCount } = fixture;
    vi.advanceTimersByTime(2 * pingIntervalMs);
    await until(() => fixture.closedCount > closedCount || vi.getTimerCount() === 0);
  }
}

test.runIf(hasRootAndCore)("a quiet rsync continues while the other node responds", async () => {
  const { fixture, outcome } = await startCopy("rsync");
  await advanceWithPings(fixture, 3 * silentMsMax);
  fixture.release();
  expect(await outcome).toBe("copied");
  expect((await readFile(join(fixture.target, "file"))).equals(content)).toBe(true);
});

test.runIf(hasRootAndCore)("an rsync that makes no progress fails the copy", async () => {
  const { fixture, outcome } = await startCopy("rsync");
  await advanceWithPings(fixture, idleMsMax + 2 * silentMsMax);
  expect(await outcome).toContain("no progress for 5m0s");
});
