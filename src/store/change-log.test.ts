import { expect, test } from "vitest";
import { ChangeLog, LoggedStamp, listChanges } from "./change-log.ts";

test("listChanges returns the keys between two stamps, in either order", () => {
  const log = new ChangeLog(1);
  for (const write of [2, 3, 5]) log.add(write, `k${write}`, 10);
  const at = (write: number) => new LoggedStamp(log, write);
  expect(listChanges(at(1), at(4))).toEqual(["k2", "k3"]);
  expect(listChanges(at(5), at(2))).toEqual(["k3", "k5"]);
  expect(listChanges(at(0), at(5))).toBeNull();
  expect(listChanges(at(1), new LoggedStamp(new ChangeLog(1), 1))).toBeNull();
  expect(listChanges(at(1), {})).toBeNull();
});

test("a log drops its older entries, and never returns an incomplete list", () => {
  const log = new ChangeLog(0);
  for (let write = 1; write <= 500; write++) {
    log.add(write, "before", 100);
    log.add(write, "after", 100);
  }
  const lengths = Array.from({ length: 500 }, (_, back) => log.read(500 - back, 500)?.length);
  expect(lengths.every((length, back) => (length ?? 2 * back) === 2 * back)).toBe(true);
  expect([lengths[24], lengths[51]]).toEqual([48, undefined]);
});
