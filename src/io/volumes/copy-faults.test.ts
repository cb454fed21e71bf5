/** A copy ends when its connection or one of its programs does. The rsync daemon needs root. */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { copyPass } from "./copy-client.ts";
import { idleMsMax, pingIntervalMs, silentMsMax, watchIntervalMs } from "./limits.ts";
import { CopyFixture } from "./testing/copy-fixture.ts";

const content = randomBytes(16 * 1024 ** 2);

beforeEach(() => void vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] }));
afterEach(() => void vi.useRealTimers());

/** Starts a copy, and holds it after its first MiB. */
async function startCopy() {
  const fixture = await CopyFixture.create();
  await writeFile(join(fixture.source, "file"), content);
  const held = fixture.holdAfter(1024 ** 2);
  const outcome = copyPass(fixture.session, "live", () => {}).then(() => "copied", String);
  await held;
  return { fixture, outcome };
}

/** Polls without advancing the fake intervals, which `vi.waitFor` would do. */
async function until(condition: () => Promise<boolean> | boolean): Promise<void> {
  while (!(await condition())) await new Promise((resolve) => setTimeout(resolve, 2));
}

test("a closed connection fails the pass, and no program remains", async () => {
  const { fixture, outcome } = await startCopy();
  fixture.disconnect();
  expect(await outcome).toContain("the connection between the nodes was closed");
  await until(async () => (await fixture.findPrograms("rsync")).length === 0);
});

test.for(["--daemon", "rsync://source"])("killing rsync %s fails the pass", async (argument) => {
  const { fixture, outcome } = await startCopy();
  const [pid] = await fixture.findPrograms(argument);
  process.kill(pid ?? Number.NaN, "SIGKILL");
  fixture.release();
  expect(await outcome).toMatch(/was closed|rsync failed/);
});

test("a silent link fails the pass", async () => {
  const { fixture, outcome } = await startCopy();
  fixture.cut();
  const timer = setTimeout(function advance() {
    vi.advanceTimersByTime(silentMsMax + watchIntervalMs);
    timer.refresh();
  }, 10);
  expect(await outcome.finally(() => clearTimeout(timer))).toContain("has not responded for 20s");
});

/** Advances the time while the source answers every ping. */
async function advanceWithPings(fixture: CopyFixture, durationMs: number): Promise<void> {
  for (let elapsedMs = 0; elapsedMs < durationMs; elapsedMs += 2 * pingIntervalMs) {
    const { closedCount } = fixture;
    vi.advanceTimersByTime(2 * pingIntervalMs);
    await until(() => fixture.closedCount > closedCount || vi.getTimerCount() === 0);
  }
}

test("a quiet connection continues while the other node responds", async () => {
  const { fixture, outcome } = await startCopy();
  await advanceWithPings(fixture, 3 * silentMsMax);
  fixture.release();
  expect(await outcome).toBe("copied");
  expect((await readFile(join(fixture.target, "file"))).equals(content)).toBe(true);
});

test("a connection that makes no progress fails the pass", async () => {
  const { fixture, outcome } = await startCopy();
  await advanceWithPings(fixture, idleMsMax + 2 * silentMsMax);
  expect(await outcome).toContain("no progress for 5m0s");
});

test("the source stops serving when the managers end the job", async () => {
  const { fixture, outcome } = await startCopy();
  fixture.isAssigned = false;
  vi.advanceTimersByTime(watchIntervalMs);
  await until(async () => (await fixture.findPrograms("--daemon")).length === 0);
  fixture.release();
  expect(await outcome).toContain("was closed");
});
