// Checks that a task is released once all nodes that routed to it have applied a newer revision, or
// at its deadline.
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { LeavingTasks } from "./leaving-tasks.ts";

const until = 2_000 as InstantMs;
const sessions = (...list: [string, number, number][]) => {
  const known = new Map(
    list.map(([id, revision, appliedRevision]) => [id, { revision, appliedRevision }]),
  );
  return (id: string) => known.get(id) ?? null;
};

test("waits until every node has applied the revision without the task", () => {
  const leaving = new LeavingTasks();
  leaving.hold("t", ["a", "b"], until);
  expect(leaving.markApplied("a", 6)).toEqual([]);
  expect(leaving.markSent(sessions(["a", 7, 6], ["b", 3, 2]))).toEqual([]);
  expect(leaving.markApplied("a", 6)).toEqual([]);
  expect(leaving.markApplied("b", 4)).toEqual([]);
  expect(leaving.isHeld("t")).toBe(true);
  expect(leaving.markApplied("a", 7)).toEqual(["t"]);
  expect(leaving.isHeld("t")).toBe(false);
});

test("is released immediately if no node routes to it", () => {
  const leaving = new LeavingTasks();
  leaving.hold("t", ["a"], until);
  leaving.hold("u", [], until);
  expect(leaving.markSent(sessions(["a", 7, 7]))).toEqual(["t", "u"]);
});

test("waits for a node without a session until it reconnects or the deadline passes", () => {
  const leaving = new LeavingTasks();
  leaving.hold("t", ["a", "b"], until);
  expect(leaving.markSent(sessions(["a", 1, 1]))).toEqual([]);
  leaving.sessionOpened("b", 1);
  expect(leaving.markApplied("b", 1)).toEqual(["t"]);
  leaving.hold("u", ["c"], until);
  leaving.markSent(sessions());
  expect(leaving.releaseExpired((until - 1) as InstantMs)).toEqual([]);
  expect(leaving.releaseExpired(until)).toEqual(["u"]);
});

test("does not wait for a node that is down", () => {
  const leaving = new LeavingTasks();
  leaving.hold("t", ["a", "b"], until);
  leaving.markSent(sessions(["a", 2, 1], ["b", 2, 1]));
  expect(leaving.markNodeLost("a")).toEqual([]);
  expect(leaving.markApplied("b", 2)).toEqual(["t"]);
});
