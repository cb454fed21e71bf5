/** Lists the image references that the swarm may still start a task from. */

import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { listImages } from "../../model/image-mounts.ts";
import type { TaskSpec } from "../../model/task.ts";
import type { View } from "../../store/types.ts";

/** Covers services with any number of replicas, both sides of a canary, and the current tasks. */
export function* listCurrentImages(view: View): Steps<Set<string>> {
  const references = new Set<string>();
  yield* eachInSteps(view.table("services").all(), ({ spec, canary }) => {
    addImages(references, spec.task);
    if (canary?.stableSpec) addImages(references, canary.stableSpec.task);
  });
  yield* eachInSteps(view.table("tasks").all(), ({ spec, desired }) => {
    if (desired !== "shutdown" && desired !== "remove") addImages(references, spec);
  });
  return references;
}

/** Covers the current images and every rollback target. */
export function* listUsedImages(view: View): Steps<ReadonlySet<string>> {
  const references = yield* listCurrentImages(view);
  yield* eachInSteps(view.table("services").all(), ({ previousSpec }) => {
    if (previousSpec) addImages(references, previousSpec.task);
  });
  yield* eachInSteps(view.table("serviceRevisions").all(), ({ spec }) =>
    addImages(references, spec.task),
  );
  for (const { services } of view.table("stackRevisions").all()) {
    for (const spec of services ?? []) addImages(references, spec.task);
    yield;
  }
  return references;
}

function addImages(references: Set<string>, { container }: TaskSpec): void {
  for (const image of listImages(container)) references.add(image);
}
