/** Where the tasks of a service would go if it were created, with nothing written. */

import { assert } from "../../lib/assert.ts";
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { mapInSteps, type Steps } from "../../lib/steps.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { scheduleInSteps } from "../../scheduler/place.ts";
import type { View } from "../../store/types.ts";
import { createService } from "../control/services.ts";
import { isEligibleForGlobalTask } from "../orchestrator/global.ts";
import { createTask } from "../orchestrator/rows.ts";
import { nodeViewsInSteps } from "./node-views.ts";

export interface Trial {
  /** Tasks by node id. */
  readonly placed: ReadonlyMap<string, number>;
  /** How many would wait, by the reason. */
  readonly waiting: ReadonlyMap<string, number>;
}

/** Throws what creating the service would throw. */
export function* tryService(
  view: View,
  spec: ServiceSpec,
  random: Random,
  now: InstantMs,
): Steps<Trial> {
  const [made] = createService(view, spec, random, now).group;
  assert(made?.table === "services" && made.kind === "put", "a new service is a row");
  const meta = { version: 0, createdVersion: view.index + 1, createdAt: now, updatedAt: now };
  const service = { ...made.row, meta };
  const tasks = yield* mapInSteps(placesOf(view, service), (place): Task => {
    const start = { desired: "running", startNotBefore: null, waitsFor: null } as const;
    const task = createTask(service, { ...place, ...start }, now, random);
    assert(task.table === "tasks" && task.kind === "put", "a new task is a row");
    return Object.assign({}, task.row, { meta });
  });
  const { placements, unplaced } = yield* scheduleInSteps(
    tasks,
    yield* nodeViewsInSteps(view, now),
  );
  return {
    placed: countsOf(placements.map(({ nodeId }) => nodeId)),
    waiting: countsOf(unplaced.map(({ reason }) => reason)),
  };
}

/** The tasks that the service has at first. */
function placesOf(view: View, service: Service): readonly Pick<Task, "slot" | "nodeId">[] {
  const { mode } = service.spec;
  if (mode.kind === "global" || mode.kind === "global-job") {
    return [...view.table("nodes").all()]
      .filter((node) => isEligibleForGlobalTask(node, service))
      .map(({ id }) => ({ slot: 0, nodeId: id }));
  }
  const count =
    mode.kind === "replicated"
      ? mode.replicas
      : Math.min(mode.maxConcurrent, mode.totalCompletions);
  return Array.from({ length: count }, (_, at) => ({ slot: at + 1, nodeId: null }));
}

function countsOf(keys: readonly string[]): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const key of keys) counts.set(key, (counts.get(key) ?? 0) + 1);
  return counts;
}
