import { expect, test } from "vitest";
import { exitError } from "../model/task-reason.ts";
import { aTaskSpec } from "../model/testing/rows.ts";
import { classifyOomKill, oomScore } from "./out-of-memory.ts";

test.for([
  [0, 0, 0, 0],
  [1, 0, 0, -100],
  [-10, 0, 0, 200],
  [0, 50, 0, -50],
  [1_000, 900, 0, -490],
  [1_000, 900, 300, 300],
] as const)(
  "priority %i, a reservation of %i ‰ and the option %i give the score %i",
  ([priority, memoryBytes, oomScoreAdj, score]) => {
    const container = { ...aTaskSpec().container, oomScoreAdj };
    const spec = aTaskSpec({ container, reservations: { nanoCpus: 0, memoryBytes } });
    const serviceLabels = { "shoal.priority": String(priority) };
    expect(oomScore({ spec, serviceLabels }, 1_000)).toBe(score);
  },
);

test.for([
  [64, true, "killed because it ran out of memory at its own limit of 64 MiB"],
  [64, false, "killed because the node ran out of memory"],
  [64, undefined, "killed because it ran out of memory"],
  [0, undefined, "killed because the node ran out of memory"],
] as const)(
  "with a limit of %i MiB that is reached: %s, the task was %s",
  ([limit, isAtLimit, text]) => {
    const spec = aTaskSpec({ limits: { nanoCpus: 0, memoryBytes: limit * 1024 ** 2, pids: 0 } });
    expect(exitError(137, classifyOomKill({ spec }, isAtLimit)).error).toBe(
      `task: non-zero exit (137): ${text}`,
    );
  },
);
