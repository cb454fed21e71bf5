/**
 * Records the versions of a service whose release steps have succeeded. The run of a job that another
 * service waits for counts as a release step, because Compose projects migrate with such a job.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { readLabel, shoalLabels } from "../../model/labels.ts";
import { type PassedSteps, passedStepsMax, stepsIdDigits } from "../../model/release.ts";
import { isJob, type Service, type ServiceSpec } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import { hashValue } from "../../store/digest.ts";
import type { Action, View } from "../../store/types.ts";
import { hasCompleted, listAwaitedJobs } from "./dependencies.ts";

export function hasReleaseSteps({ labels }: ServiceSpec): boolean {
  return (readLabel(shoalLabels.preStart, labels) ?? []).length > 0;
}

/** Returns the service's records with one for its current spec, which comes last. */
export function withPassedSteps(
  { spec, passedSteps = [] }: Service,
  run: Omit<PassedSteps, "id">,
): readonly PassedSteps[] {
  const id = identifySteps(spec);
  const at = passedSteps.find((one) => one.id === id)?.at ?? run.at;
  const others = passedSteps.filter((one) => one.id !== id);
  return [...others, { ...run, id, at }].slice(-passedStepsMax);
}

/** Returns the record of the steps that the service's tasks rely on. A rollback returns to an earlier one. */
export function findRequiredSteps({ spec, passedSteps }: Service): PassedSteps | undefined {
  if (passedSteps === undefined || !(isJob(spec) || hasReleaseSteps(spec))) return undefined;
  const id = identifySteps(spec);
  return passedSteps.find((one) => one.id === id) ?? passedSteps.at(-1);
}

/** Returns the writes for the completed jobs that the service waits for. */
export function recordAwaitedJobs(service: Service, view: View, now: InstantMs): readonly Action[] {
  return listAwaitedJobs(service, view).flatMap((job) => {
    const { iteration, restoredAt } = job.job ?? {};
    const isRecorded = job.passedSteps?.at(-1)?.iteration === iteration;
    if (iteration === undefined || isRecorded || restoredAt !== undefined) return [];
    if (!hasCompleted(job, view)) return [];
    const at = findCompletionTime(view.table("tasks").by("service", job.id)) ?? now;
    const passedSteps = withPassedSteps(job, { at, index: view.index, iteration });
    return updateRow("services", job, { passedSteps });
  });
}

/** Returns the write for a service whose steps have succeeded under an earlier release, or null. */
export function recordEarlierSteps(service: Service, view: View): Action | null {
  const { id, spec, release, passedSteps, updateStatus, meta } = service;
  if (passedSteps !== undefined || release != null || !hasReleaseSteps(spec)) return null;
  const steps = [...view.table("tasks").by("one-off", id)].filter(
    ({ oneOff }) => oneOff?.kind === "step",
  );
  const at = findCompletionTime(steps) ?? updateStatus?.startedAt ?? meta.createdAt;
  const run = { at, index: meta.createdVersion ?? 0 };
  return updateRow("services", service, { passedSteps: withPassedSteps(service, run) });
}

/** The ID covers what decides the effect of the steps. The renewal of a secret does not change it. */
function identifySteps({ labels, task: { container } }: ServiceSpec): string {
  const { image, command, args, env, configs, mounts } = container;
  const files = [...configs.map(({ id }) => id), ...mounts.map(({ source }) => source)];
  const steps = readLabel(shoalLabels.preStart, labels);
  const parts = [image, command, args, env.toSorted(), files.toSorted(), steps];
  return hashValue(parts).slice(0, stepsIdDigits);
}

function findCompletionTime(tasks: Iterable<Task>): InstantMs | undefined {
  return [...tasks]
    .flatMap(({ status }) => (status.state === "complete" ? (status.appliedAt ?? status.at) : []))
    .sort((a, b) => b - a)[0];
}
