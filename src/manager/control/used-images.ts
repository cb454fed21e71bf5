/** Lists the image references that the swarm may still start a task from. */
import { eachInSteps, type Steps } from "../../lib/steps.ts";
import type { View } from "../../store/types.ts";

/** Covers services with any number of replicas, both sides of a canary, and the current tasks. */
export function* listCurrentImages(view: View): Steps<Set<string>> {
  const references = new Set<string>();
  yield* eachInSteps(view.table("services").all(), ({ spec, canary }) => {
    references.add(spec.task.container.image);
    if (canary?.stableSpec) references.add(canary.stableSpec.task.container.image);
  });
  yield* eachInSteps(view.table("tasks").all(), ({ spec, desired }) => {
    if (desired !== "shutdown" && desired !== "remove") references.add(spec.container.image);
  });
  return references;
}

/** Covers the current images and every rollback target. */
export function* listUsedImages(view: View): Steps<ReadonlySet<string>> {
  const references = yield* listCurrentImages(view);
  yield* eachInSteps(view.table("services").all(), ({ previousSpec }) => {
    if (previousSpec) references.add(previousSpec.task.container.image);
  });
  yield* eachInSteps(view.table("serviceRevisions").all(), ({ spec }) =>
    references.add(spec.task.container.image),
  );
  for (const { services } of view.table("stackRevisions").all()) {
    for (const spec of services ?? []) references.add(spec.task.container.image);
    yield;
  }
  return references;
}
