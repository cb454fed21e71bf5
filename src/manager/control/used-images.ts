/** Lists the image references that the swarm may still start a task from. */
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { TaskSpec } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

/** Covers services with any number of replicas, their rollback targets, and their current tasks. */
export function* listUsedImages(view: View): Steps<ReadonlySet<string>> {
  const references = new Set<string>();
  const add = (task: TaskSpec | undefined): void => {
    if (task !== undefined) references.add(task.container.image);
  };
  yield* eachInSteps(view.table("services").all(), ({ spec, previousSpec, canary }) => {
    for (const each of [spec, previousSpec, canary?.stableSpec]) add(each?.task);
  });
  yield* eachInSteps(view.table("tasks").all(), ({ spec, desired }) => {
    if (desired !== "shutdown" && desired !== "remove") add(spec);
  });
  yield* eachInSteps(view.table("serviceRevisions").all(), ({ spec }) => add(spec.task));
  for (const { services } of view.table("stackRevisions").all()) {
    for (const spec of services ?? []) add(spec.task);
    yield;
  }
  return references;
}
