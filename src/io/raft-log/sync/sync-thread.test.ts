/** Tests that syncs complete in order, report the system error on failure, and never hang. */
import { closeSync, openSync, rmSync, writeSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { blockMsMax, newSyncCells, startSyncThread, syncCells } from "./sync-thread.ts";

test("syncs complete in the order of their requests, and a failed one reports its error code", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-sync-"));
  const fd = openSync(join(directory, "file"), "w");
  const thread = startSyncThread();
  onTestFinished(async () => {
    await thread.close();
    closeSync(fd);
    await rm(directory, { recursive: true });
  });
  writeSync(fd, "bytes");
  const order: string[] = [];
  const note = (name: string, fdOf: number): Promise<void> =>
    thread.sync(fdOf).then(
      () => void order.push(name),
      (error: NodeJS.ErrnoException) => void order.push(`${name} ${error.code}`),
    );
  await Promise.all([note("first", fd), note("second", 1_000_000), note("third", fd)]);
  expect(order).toEqual(["first", "second EBADF", "third"]);
});

test("pending syncs are rejected when the thread exits", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-sync-"));
  const path = join(directory, "file");
  const fd = openSync(path, "w");
  onTestFinished(async () => {
    closeSync(fd);
    rmSync(path);
    await rm(directory, { recursive: true });
  });
  const thread = startSyncThread();
  const waiting = Array.from({ length: 50 }, () =>
    thread.sync(fd).catch((error: Error) => error.message),
  );
  await thread.close();
  const outcomes = await Promise.all(waiting);
  expect(outcomes.every((it) => it === undefined || String(it).includes("has exited"))).toBe(true);
  await expect(thread.sync(fd)).rejects.toThrow("has exited");
});

test("blocking syncs return the same results and errors, in the same order", async () => {
  const { thread, fd } = await threadAndFile();
  const order: string[] = [];
  const note = (name: string, fdOf: number, mayBlock: boolean): Promise<void> =>
    thread.sync(fdOf, mayBlock).then(
      () => void order.push(name),
      (error: NodeJS.ErrnoException) => void order.push(`${name} ${error.code}`),
    );
  for (let n = 0; n < 100; n += 1) {
    writeSync(fd, "bytes", 0);
    await note(`${n}`, fd, true);
    await note(`${n} bad`, 1_000_000, true);
    await Promise.all([note(`${n} first`, fd, n % 2 === 0), note(`${n} second`, fd, true)]);
  }
  const expected = Array.from({ length: 100 }, (_, n) => [
    `${n}`,
    `${n} bad EBADF`,
    `${n} first`,
    `${n} second`,
  ]);
  expect(order).toEqual(expected.flat());
});

test.each([false, true])(
  "a late wake-up does not complete a sync, mayBlock: %s",
  async (mayBlock) => {
    const shared = newSyncCells();
    const { thread, fd } = await threadAndFile(shared);
    const chunk = new Uint8Array(32 * 1024 * 1024).fill(1);
    for (let n = 0; n < 3; n += 1) {
      for (let quick = 0; quick < 10; quick += 1) await thread.sync(fd, mayBlock);
      writeSync(fd, chunk, 0, chunk.length, 0);
      const done = thread.sync(fd, mayBlock);
      // Simulate the notification for the previous sync, which is late if the thread was preempted
      // after storing its result.
      Atomics.notify(shared, syncCells.completed);
      await done;
      const [requested, completed] = [syncCells.requested, syncCells.completed].map(
        (at) => shared[at],
      );
      expect(completed).toBe(requested);
    }
  },
);

test("a consistently fast device is synced on the event loop, unless another sync is in flight", async () => {
  const { thread, fd } = await threadAndFile();
  expect(thread.canSyncInline(), "of a device that nothing is known of").toBe(false);
  // While the host is busy, there may be no run of fast syncs yet.
  await vi.waitFor(
    async () => {
      await thread.sync(fd, true);
      expect(thread.canSyncInline()).toBe(true);
    },
    { timeout: 30_000, interval: 0 },
  );
  const done = thread.sync(fd);
  expect(thread.canSyncInline()).toBe(false);
  await done;
  thread.syncNow(fd);
  expect(() => thread.syncNow(1_000_000)).toThrow("EBADF");
  await thread.close();
  expect(thread.canSyncInline()).toBe(false);
});

test("blocking times out quickly on a slow device, and is not tried again while it stays slow", async () => {
  const { thread, fd } = await threadAndFile();
  const chunk = new Uint8Array(16 * 1024 * 1024).fill(1);
  /** On a fast device most of these consecutive syncs finish in time, so the next one blocks. */
  for (let n = 0; n < 20; n += 1) await thread.sync(fd, true);
  const wait = vi.spyOn(Atomics, "wait");
  onTestFinished(() => wait.mockRestore());
  let wasSlow = false;
  for (let n = 0; n < 2; n += 1) {
    for (let at = 0; at < 8; at += 1) writeSync(fd, chunk, 0, chunk.length, at * chunk.length);
    wait.mockClear();
    const done = thread.sync(fd, true);
    const limitsMs = wait.mock.calls.map(([, , , timeoutMs]) => timeoutMs ?? Infinity);
    expect(Math.max(0, ...limitsMs)).toBeLessThanOrEqual(blockMsMax);
    // The clock and the timer of a wait differ, so a short remainder may follow.
    expect(limitsMs.length).toBeLessThanOrEqual(wasSlow ? 0 : 10);
    wasSlow = wait.mock.results.some(({ value }) => value === "timed-out");
    await done;
  }
});

async function threadAndFile(shared?: Int32Array) {
  const directory = await mkdtemp(join(tmpdir(), "shoal-sync-"));
  const fd = openSync(join(directory, "file"), "w");
  const thread = startSyncThread(shared);
  onTestFinished(async () => {
    await thread.close();
    closeSync(fd);
    await rm(directory, { recursive: true });
  });
  return { thread, fd };
}
