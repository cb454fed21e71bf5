/**
 * Checks that a dry run predicts where a service's tasks would be placed, and leaves nothing
 * behind.
 */

import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { runToCompletion } from "../../lib/steps.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { aNode, aServiceSpec, aTaskSpec, instant } from "../../model/testing/rows.ts";
import { createStore } from "../../store/store.ts";
import type { View } from "../../store/types.ts";
import { createService } from "../control/services.ts";
import { createTestRandom } from "../testing/random.ts";
import { predictPlacement } from "./trial.ts";

const now = instant(1_000);
const cpus = (count: number) =>
  aTaskSpec({ reservations: { nanoCpus: count * 1e9, memoryBytes: 0 } });

test.each<[string, Partial<ServiceSpec>, Record<string, number>, Record<string, number>]>([
  [
    "too many for the cluster",
    { mode: { kind: "replicated", replicas: 4 }, task: cpus(3) },
    { a: 1, b: 1 },
    { "no suitable node (insufficient resources on 2 nodes)": 2 },
  ],
  ["on every node", { mode: { kind: "global" } }, { a: 1, b: 1 }, {}],
  [
    "of a job, which take turns in the same room",
    { mode: { kind: "replicated-job", maxConcurrent: 3, totalCompletions: 6 }, task: cpus(3) },
    { a: 3, b: 3 },
    {},
  ],
  [
    "of a scheduled job, in its first run",
    { mode: { kind: "global-job" }, labels: { "shoal.schedule": "* * * * *" } },
    { a: 1, b: 1 },
    {},
  ],
  [
    "of a long job, as far as it is rehearsed",
    { mode: { kind: "replicated-job", maxConcurrent: 1, totalCompletions: 100_000 } },
    { a: 100 },
    {},
  ],
])("tasks %s", (_name, over, placed, waiting) => {
  const store = createStore(controlFeatures);
  const nodes = ["a", "b"].map((id) => [
    { table: "nodes", kind: "put", row: aNode(id), expect: null } as const,
  ]);
  store.apply(1, { proposalId: "p", at: now, groups: nodes });
  const random = createTestRandom();
  const create = (rows: View) => createService(rows, aServiceSpec("web", over), random, now);
  const trial = runToCompletion(predictPlacement(store.view(), create, random, now));
  expect(Object.fromEntries(trial.placed)).toEqual(placed);
  expect(Object.fromEntries(trial.waiting)).toEqual(waiting);
  expect(store.view().table("services").size).toBe(0);
});
