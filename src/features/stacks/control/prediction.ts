/** Predicts what the controllers do with the tasks of the services that a deployment writes. */

import type { Steps } from "../../../lib/steps.ts";
import { describeEvictions, describeMoves } from "../../../manager/rehearsal/outcomes.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { isEquivalentSpec } from "../../../model/spec-comparison.ts";
import type { View } from "../../../store/types.ts";
import type { StepContext } from "./deployment-steps.ts";
import { type RehearsedStep, rehearseDeployment } from "./rehearsal.ts";
import { compareTasks, type TaskChanges } from "./task-changes.ts";

/** A service that the deployment writes. A side is null if the service does not exist there. */
export interface WrittenService {
  readonly name: string;
  readonly before: Service | null;
  readonly after: Service | null;
  readonly affectsTasks: boolean;
}

export interface Prediction {
  /** By the name of each service whose tasks are affected. */
  readonly tasks: ReadonlyMap<string, TaskChanges>;
  /** The evictions and moves of other services' tasks. */
  readonly sideEffects: readonly string[];
}

export const noPrediction: Prediction = { tasks: new Map(), sideEffects: [] };

/** Returns the services of the steps, and those that the renewal of a secret or config updates. */
export function listWrittenServices(
  view: View,
  written: View,
  steps: readonly RehearsedStep[],
): readonly WrittenService[] {
  const ids = steps.flatMap(({ step, id, group }) => {
    if (step.kind === "service" || step.kind === "remove-service") return id === "" ? [] : [id];
    return group.flatMap((action) =>
      action.table === "services" && action.kind === "put" ? [action.row.id] : [],
    );
  });
  return [...new Set(ids)].map((id) => {
    const before = view.table("services").get(id) ?? null;
    const after = written.table("services").get(id) ?? null;
    const name = (after ?? before)?.spec.name ?? "";
    return { name, before, after, affectsTasks: affectsTasks(before, after) };
  });
}

/** An update that is already in progress continues with or without the deployment. */
function affectsTasks(before: Service | null, after: Service | null): boolean {
  if (before === null || after === null || !isEquivalentSpec(before.spec, after.spec)) return true;
  if (before.specVersion === after.specVersion || isJob(after.spec)) return false;
  return before.updateStatus?.state !== "updating";
}

/** Throws `invalid` if the outcome has too many tasks. */
export function* predictTasks(
  view: View,
  steps: readonly RehearsedStep[],
  services: readonly WrittenService[],
  context: StepContext,
): Steps<Prediction> {
  const affected = new Set(
    services.flatMap(({ name, affectsTasks }) => (affectsTasks ? name : [])),
  );
  const outcome = yield* rehearseDeployment(view, steps, affected, context);
  const findTaskChanges = yield* compareTasks(view, outcome);
  const tasks = new Map<string, TaskChanges>();
  for (const name of affected) {
    tasks.set(name, yield* findTaskChanges(name));
    yield;
  }
  const sideEffects = [
    ...(yield* describeEvictions(view, outcome, context.user)),
    ...(yield* describeMoves(view, outcome, affected, context.user)),
  ];
  return { tasks, sideEffects };
}
