/** Lists the image references that the swarm may still start a task from. */

import { eachInSteps, type Steps } from "../../lib/steps.ts";
import { listImages } from "../../model/image-mounts.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import { listServiceImages } from "../../model/service-images.ts";
import type { View } from "../../store/types.ts";
import { takeCensus } from "../orchestrator/census.ts";

/** The images of each service's tasks, by their stamp. Every node asks for them regularly. */
const taskImages = new WeakMap<object, ReadonlySet<string>>();

/** Covers services with any number of replicas, both sides of a canary, and the current tasks. */
export function* listCurrentImages(view: View): Steps<Set<string>> {
  const references = new Set<string>();
  for (const service of view.table("services").all()) {
    const { spec, canary } = service;
    addImages(references, spec);
    if (canary?.stableSpec) addImages(references, canary.stableSpec);
    for (const image of yield* listTaskImages(view, service)) references.add(image);
    yield;
  }
  return references;
}

function* listTaskImages(view: View, service: Service): Steps<ReadonlySet<string>> {
  const stamp = view.table("tasks").stamp("service", service.id);
  const cached = taskImages.get(stamp);
  if (cached !== undefined) return cached;
  const references = new Set<string>();
  const census = yield* takeCensus(service, view, null);
  // A settled task that is not outdated has the images of its service.
  const isCovered = census !== null && census.counts.outdated === 0;
  if (isCovered && census.settledCount > 0)
    for (const image of listImages(service.spec.task.container)) references.add(image);
  const tasks = isCovered ? census.tasks : view.table("tasks").by("service", service.id);
  yield* eachInSteps(tasks, ({ spec, desired }) => {
    if (desired === "shutdown" || desired === "remove") return;
    for (const image of listImages(spec.container)) references.add(image);
  });
  taskImages.set(stamp, references);
  return references;
}

/** Covers the current images and every rollback target that has not given up its images. */
export function* listUsedImages(view: View): Steps<ReadonlySet<string>> {
  const references = yield* listCurrentImages(view);
  yield* eachInSteps(view.table("services").all(), ({ previousSpec }) => {
    if (previousSpec) addImages(references, previousSpec);
  });
  yield* eachInSteps(view.table("serviceRevisions").all(), ({ spec, imageRemoval }) => {
    if (imageRemoval === undefined) addImages(references, spec);
  });
  for (const { services, imageRemoval } of view.table("stackRevisions").all()) {
    if (imageRemoval !== undefined) continue;
    for (const spec of services ?? []) addImages(references, spec);
    yield;
  }
  return references;
}

function addImages(references: Set<string>, spec: ServiceSpec): void {
  for (const image of listServiceImages(spec)) references.add(image);
}
