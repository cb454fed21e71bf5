import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { busySyncsMin, congestedMs, OnDemandSync, threadKeptMs } from "./on-demand-sync.ts";

beforeEach(() => {
  vi.useFakeTimers();
});
afterEach(() => {
  vi.useRealTimers();
});

function create() {
  const calls: string[] = [];
  const state = { isPoolBlocked: false, result: () => Promise.resolve() };
  const record = (call: string) => () => {
    calls.push(call);
    return state.result();
  };
  const syncs = new OnDemandSync({
    startThread: () => ({
      sync: record("thread"),
      canSyncInline: () => false,
      syncNow: () => {},
      close: async () => void calls.push("close"),
    }),
    syncInPool: record("pool"),
    probePool: () => (state.isPoolBlocked ? new Promise(() => {}) : Promise.resolve()),
  });
  return { syncs, calls, state };
}

test("the thread runs only during many syncs", async () => {
  const { syncs, calls } = create();
  for (let count = 0; count < busySyncsMin; count += 1) await syncs.sync(3);
  await vi.advanceTimersByTimeAsync(threadKeptMs);
  await syncs.sync(3);
  expect(calls.slice(busySyncsMin - 2)).toEqual(["pool", "thread", "close", "pool"]);
});

test("a sync does not wait for a congested pool", async () => {
  const { syncs, calls, state } = create();
  state.isPoolBlocked = true;
  const synced = syncs.sync(3);
  await vi.advanceTimersByTimeAsync(congestedMs + 1);
  await synced;
  expect(calls).toEqual(["thread"]);
});

test("the thread is not stopped while its sync hangs", async () => {
  const { syncs, calls, state } = create();
  state.isPoolBlocked = true;
  state.result = () => new Promise(() => {});
  void syncs.sync(3);
  await vi.advanceTimersByTimeAsync(3 * threadKeptMs);
  expect(calls).toEqual(["thread"]);
  expect(syncs.canSyncInline()).toBe(false);
});

test("the error of a sync in the pool reaches the caller", async () => {
  const { syncs, state } = create();
  state.result = () => Promise.reject(new Error("EIO"));
  await expect(syncs.sync(3)).rejects.toThrow("EIO");
});
