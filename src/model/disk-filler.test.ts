import { expect, test } from "vitest";
import { type DiskSample, findFillers } from "./disk-filler.ts";

/** A disk of 1,000 MB. The first letter of a task's name is its service. */
function sample(freeMb: number, tasks: Readonly<Record<string, number>> = {}): DiskSample {
  const uses = Object.entries(tasks).map(([taskId, mb]) => ({
    taskId,
    serviceId: taskId.charAt(0),
    bytes: mb * 1e6,
  }));
  return { sizeBytes: 1e9, availableBytes: freeMb * 1e6, uses };
}

test.for<[string, DiskSample, DiskSample, string[]]>([
  ["a task that takes all space", sample(900), sample(0, { a1: 890, b1: 10 }), ["a1"]],
  ["a task that takes the rest beside a larger use", sample(300), sample(0, { a1: 300 }), ["a1"]],
  ["a slow task", sample(110, { a1: 700 }), sample(40, { a1: 770 }), ["a1"]],
  ["replicas together", sample(900), sample(0, { a1: 299, a2: 301, a3: 300 }), ["a2", "a3", "a1"]],
  ["an ended task beside its successor", sample(900), sample(0, { a1: 899, a2: 1 }), ["a1"]],
  ["a large layer that has not grown", sample(300, { a1: 600 }), sample(0, { a1: 601 }), []],
  ["a task that takes less than something else", sample(900), sample(0, { a1: 400 }), []],
  ["a small task on a disk that was nearly full", sample(100), sample(0, { a1: 100 }), []],
  ["a disk that is only low", sample(900), sample(100, { a1: 800 }), []],
])("the fillers with %s", ([, baseline, current, expected]) => {
  expect(findFillers(baseline, current).map(({ taskId }) => taskId)).toEqual(expected);
});
