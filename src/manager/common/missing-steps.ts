/**
 * Finds the release steps that a volume's data lacks, because older data has replaced it. Shoal cannot
 * see which data a step changes. It assumes all managed volumes of the step's stack, and those that
 * the service and its dependencies mount.
 */

import { getStack } from "../../features/access/model/user.ts";
import { appliedStepsMax } from "../../features/volumes/model/applied-steps.ts";
import type { ManagedVolume } from "../../features/volumes/model/managed-volume.ts";
import { command, type Message, say } from "../../lib/advice.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { ofService } from "../../model/mentions.ts";
import type { PassedSteps } from "../../model/release.ts";
import { isJob, type Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";
import { listAwaitedJobs, listDependencies } from "./dependencies.ts";
import { managersHaveLevel } from "./feature-levels.ts";
import { findRequiredSteps } from "./passed-steps.ts";
import { findVolume, serviceVolumes } from "./task-volumes.ts";

export interface MissingSteps {
  /** The service with the steps, or the job. */
  readonly service: Service;
  readonly volume: ManagedVolume;
  /** A service that mounts the volume. */
  readonly user: Service;
}

/** Returns the first volume that lacks the service's own steps, or null. */
export function findMissingSteps(service: Service, view: View): MissingSteps | null {
  if (service.passedSteps === undefined) return null;
  for (const user of [service, ...listDependencies(service, view), ...listStack(service, view)]) {
    for (const { name } of serviceVolumes(user, view)) {
      const volume = findVolume(view, name);
      if (volume && lacksRequiredSteps(volume, service, view)) return { service, volume, user };
    }
  }
  return null;
}

/** Also considers the jobs that the service waits for. */
export function findMissingPreparation(service: Service, view: View): MissingSteps | null {
  if (view.table("volumes").size === 0) return null;
  for (const one of [service, ...listAwaitedJobs(service, view)]) {
    const missing = findMissingSteps(one, view);
    if (missing !== null) return missing;
  }
  return null;
}

export function listMissingSteps(volume: ManagedVolume, view: View): readonly MissingSteps[] {
  if (volume.restoredData === undefined) return [];
  return listRelated(volume, view).filter(({ service }) =>
    lacksRequiredSteps(volume, service, view),
  );
}

/** Returns the IDs of the steps that the volume's data has now, or undefined if no service has any. */
export function listAppliedSteps(volume: ManagedVolume, view: View): readonly string[] | undefined {
  const related = listRelated(volume, view);
  if (related.length === 0) return undefined;
  // The newest record of each service comes first, so that the limit drops only history.
  const ranked = related.flatMap(({ service }) =>
    (service.passedSteps ?? [])
      .toReversed()
      .flatMap((steps, age) => (lacks(volume, service, steps) ? [] : { id: steps.id, age })),
  );
  const ids = ranked.sort((a, b) => a.age - b.age).map(({ id }) => id);
  return [...new Set(ids)].slice(0, appliedStepsMax);
}

/** `reader` is the service for whose users the text is, if they may not know the volume's stack. */
export function describeMissingSteps(
  { service, volume, user }: MissingSteps,
  reader?: Service,
): string {
  const isForeign = reader && getStack(reader.spec.labels) !== getStack(user.spec.labels);
  const data = isForeign
    ? `the data ${ofService(user.spec.name)}`
    : `the data of volume ${volume.name}`;
  const steps = `${isJob(service.spec) ? "the last run" : "the release steps"} ${ofService(service.spec.name)}`;
  return volume.restoredData?.steps === undefined
    ? `${data} probably lacks ${steps}, which succeeded after it was copied`
    : `${data} lacks ${steps}`;
}

/** Returns the remedy, which follows the word "Run". It names no other stack than that of `reader`. */
export function adviseOnMissingSteps(
  { service: { spec } }: MissingSteps,
  reader: Service,
): Message {
  const stack = getStack(spec.labels);
  const isOwn = stack === getStack(reader.spec.labels);
  const remedy =
    stack === undefined
      ? isOwn
        ? command("service update", spec.name)
        : command("service update", null, { rest: [{ placeholder: "SERVICE" }] })
      : say`${command("stack deploy")} for ${isOwn ? `stack ${stack}` : "that stack"}`;
  return say`${remedy}, which runs ${isJob(spec) ? "the job" : "the steps"} again even if nothing has changed`;
}

function lacksRequiredSteps(volume: ManagedVolume, service: Service, view: View): boolean {
  const steps = volume.restoredData && findRequiredSteps(service);
  // A leader of an earlier release would run the steps without recording it.
  return (
    steps !== undefined &&
    lacks(volume, service, steps) &&
    managersHaveLevel(view, featureLevels.safeEdits)
  );
}

/** Any run on the restored data ends the doubt, because a migration applies all that the data lacks. */
function lacks({ restoredData: data }: ManagedVolume, service: Service, steps: PassedSteps) {
  if (data === undefined || (service.passedSteps?.at(-1)?.index ?? 0) > data.index) return false;
  return data.steps === undefined ? steps.at > data.takenAt : !data.steps.includes(steps.id);
}

/** Returns the services whose steps may have changed the volume. */
function listRelated(volume: ManagedVolume, view: View): readonly MissingSteps[] {
  const related = new Map<Service, MissingSteps>();
  for (const user of listUsers(view).get(volume.name) ?? []) {
    const dependents = view.table("services").by("dependency", user.spec.name.toLowerCase());
    for (const service of [user, ...dependents, ...listStack(user, view)]) {
      if (service.passedSteps !== undefined) related.set(service, { service, volume, user });
    }
  }
  return [...related.values()];
}

function listStack({ spec }: Service, view: View): Iterable<Service> {
  const stack = getStack(spec.labels);
  return stack === undefined ? [] : view.table("services").by("stack", stack);
}

/** A list of volumes asks for each of them, and the answer reads all services with a volume. */
const usersCache = new WeakMap<View, ReadonlyMap<string, readonly Service[]>>();

function listUsers(view: View): ReadonlyMap<string, readonly Service[]> {
  const cached = usersCache.get(view);
  if (cached !== undefined) return cached;
  const users = new Map<string, Service[]>();
  for (const service of view.table("services").by("mounts-volumes", "yes")) {
    for (const { name } of serviceVolumes(service, view)) {
      users.set(name, [...(users.get(name) ?? []), service]);
    }
  }
  usersCache.set(view, users);
  return users;
}
