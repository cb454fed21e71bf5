/** Recognizes a project's task that fills a new volume, and lets it finish although it is unhealthy. */

import type { Engine } from "../engine/engine.ts";
import type { VolumeContent } from "../engine/volumes/volume-store.ts";
import { type Clock, monotonic, sleep } from "../lib/clock.ts";
import type { Container } from "../model/container.ts";
import { initializationMsMax, newVolumesMax } from "../model/first-start.ts";
import { isProjectTask } from "../model/project.ts";
import type { TaskStatus } from "../model/task.ts";
import { notReadyError } from "../model/task-reason.ts";
import type { TaskState } from "../model/task-state.ts";
import { describeVolumes, localVolumes } from "../model/task-volumes.ts";
import { writtenMounts } from "../model/volume-writers.ts";
import type { AssignedTask } from "../wire/session.ts";
import type { TaskExit } from "./executor.ts";

/** How often the volumes and the health of a first start are checked. */
const checkIntervalMs = 500;

/** Returns the volumes that a replica of a project is about to write first. */
export async function listEmptyVolumes(
  task: AssignedTask,
  content: VolumeContent | undefined,
): Promise<string[]> {
  if (!content || !isProjectTask(task) || task.jobIteration !== undefined) return [];
  const names = new Set(localVolumes({ mounts: writtenMounts(task.spec.container) }));
  const empty: string[] = [];
  for (const name of names) if (await content.isEmpty(name)) empty.push(name);
  return empty;
}

/** Returns the volumes that were empty before the container, and that it has written. */
export async function listFilledVolumes(
  { volumeUse, startedAt }: Container,
  content: VolumeContent | undefined,
): Promise<string[]> {
  const filled: string[] = [];
  for (const name of volumeUse?.emptyVolumes ?? []) {
    if (startedAt !== null && (await content?.isWrittenSince(name, startedAt))) filled.push(name);
  }
  return filled.slice(0, newVolumesMax);
}

export interface FirstStartOptions {
  readonly engine: Pick<Engine, "get" | "waitUntilHealthKnown">;
  readonly volumeContent?: VolumeContent;
  readonly clock: Clock;
}

/** Resolves to false if the container has exited, or is unhealthy and fills no new volume. */
export async function waitUntilHealthy(
  { engine, volumeContent, clock }: FirstStartOptions,
  id: string,
  onFilling: (volumes: readonly string[], isUnhealthy: boolean) => void,
  signal: AbortSignal,
): Promise<boolean> {
  for (;;) {
    const container = await engine.get(id);
    if (container.volumeUse?.emptyVolumes === undefined) {
      const { health } = await engine.waitUntilHealthKnown(id, signal);
      return health === null || health.status === "healthy";
    }
    const status = container.health?.status ?? "healthy";
    if (status === "healthy" || container.state !== "running") return status === "healthy";
    const filled = await listFilledVolumes(container, volumeContent);
    if (filled.length > 0) onFilling(filled, status === "unhealthy");
    else if (status === "unhealthy") return false;
    await sleep(monotonic(clock), checkIntervalMs);
    signal.throwIfAborted();
  }
}

export function describeFirstStart(
  newVolumes: readonly string[],
  isUnhealthy: boolean,
): Partial<TaskStatus> {
  const detail = `it is unhealthy, but keeps running, because its first start is filling the new ${describeVolumes(newVolumes, 0)}`;
  return { newVolumes, ...(isUnhealthy && notReadyError(detail)) };
}

/** Returns the field for the status of a task that has failed in the state `state`. */
export function findUnfinishedVolumes(
  filled: { readonly names: readonly string[]; readonly startedAt: number } | null,
  { exitCode, oomKilled, finishedAt }: TaskExit,
  state: TaskState,
): Pick<TaskStatus, "newVolumes"> {
  if (filled === null) return {};
  // An entrypoint fails with an exit code of its own. A signal after the start is a crash.
  const hasGivenUp = exitCode < 128 || oomKilled;
  const isEarly = hasGivenUp && finishedAt - filled.startedAt < initializationMsMax;
  return state === "starting" || isEarly ? { newVolumes: filled.names } : {};
}
