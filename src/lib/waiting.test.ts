/** Tests the semaphore and the serial queue with operations that the test completes manually. */
import { expect, test } from "vitest";
import { Semaphore } from "./semaphore.ts";
import { SerialQueue } from "./serial-queue.ts";

const settled = () => new Promise((resolve) => setImmediate(resolve));

test("a semaphore admits waiters in order and skips one that was aborted", async () => {
  const semaphore = new Semaphore(1);
  const entered: string[] = [];
  const first = await semaphore.acquire();
  expect(semaphore.isExhausted).toBe(true);
  const impatient = new AbortController();
  const second = semaphore.acquire(impatient.signal);
  const third = semaphore.run(async () => entered.push("third"));
  const fourth = semaphore.run(async () => entered.push("fourth"));
  impatient.abort(new Error("enough"));
  await expect(second).rejects.toThrow("enough");
  expect(entered).toEqual([]);
  first();
  first();
  await Promise.all([third, fourth]);
  expect(entered).toEqual(["third", "fourth"]);
  expect(semaphore.isExhausted).toBe(false);
});

test("a serial queue waits for earlier operations, including those that fail", async () => {
  const queue = new SerialQueue();
  const log: string[] = [];
  let fail: (error: Error) => void = () => {};
  const failing = queue.run(
    () =>
      new Promise<void>((_, reject) => {
        fail = reject;
      }),
  );
  const next = queue.run(async () => {
    log.push("next");
    return 7;
  });
  await settled();
  expect(log).toEqual([]);
  fail(new Error("no"));
  await expect(failing).rejects.toThrow("no");
  expect(await next).toBe(7);
});
