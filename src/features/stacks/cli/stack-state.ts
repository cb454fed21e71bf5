/** Reads the services and tasks of a stack, for the commands that wait for it. */

import type { Cli } from "../../../cli/cli.ts";
import { DaemonError, filterQuery } from "../../../cli/client.ts";
import { limitRequest } from "../../../cli/polling.ts";
import { parseDependencies } from "../../../model/depends-on.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { Labels } from "../../../model/stored.ts";
import { readCopySource } from "../../../model/volume-declarations.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import type { ManagedVolumeJson } from "../../volumes/model/volume-types.ts";
import { stackLabel } from "../files/stack.ts";
import type { RevisionJson } from "../model/stack-plan.ts";
import { stackPath } from "./deploy.ts";

export interface StackState {
  /** They are sorted by name. */
  readonly services: readonly ServiceJson[];
  /** The volumes with the label `shoal.volume.from` that have no data yet. */
  readonly copies: readonly ManagedVolumeJson[];
  /** `current` have the service's spec, and `outdated` have an earlier one and should still run. */
  getTasks(service: ServiceJson): { current: TaskJson[]; outdated: TaskJson[] };
}

export async function fetchStack(cli: Cli, stack: string): Promise<StackState> {
  const label = { [`${stackLabel}=${stack}`]: true as const };
  const list = <T>(path: string, filters: Record<string, Record<string, true>>) =>
    cli.engine().json<T[]>("GET", path, {
      query: { filters: filterQuery({ label, ...filters }) },
      signal: limitRequest(cli),
    });
  const services = await list<ServiceJson>("/services", {});
  // A task that is created between the two requests must not appear to be outdated.
  const live = await list<TaskJson>("/tasks", { "desired-state": { running: true, ready: true } });
  const current = await list<TaskJson>("/tasks", { "_up-to-date": { true: true } });
  return await toStackState(cli, services, live, current);
}

/** `live` are the tasks that should run, and `current` those that have their service's spec. */
export async function toStackState(
  cli: Cli,
  unsorted: readonly ServiceJson[],
  live: readonly TaskJson[],
  current: readonly TaskJson[],
): Promise<StackState> {
  const currentIds = new Set(current.map(({ ID }) => ID));
  const getTasks = ({ ID: id }: ServiceJson) => ({
    current: current.filter(({ ServiceID }) => ServiceID === id),
    outdated: live.filter(
      (task) => task.ServiceID === id && !task.OneOff && !currentIds.has(task.ID),
    ),
  });
  const services = unsorted.toSorted((a, b) =>
    (a.Spec.Name ?? "") < (b.Spec.Name ?? "") ? -1 : 1,
  );
  return { services, copies: await fetchCopies(cli, services), getTasks };
}

async function fetchCopies(cli: Cli, services: readonly ServiceJson[]) {
  const isCopy = (labels: Labels | null | undefined) => readCopySource(labels ?? {}) !== null;
  const mounts = services.flatMap(({ Spec }) => Spec.TaskTemplate.ContainerSpec?.Mounts ?? []);
  if (!mounts.some(({ VolumeOptions }) => isCopy(VolumeOptions?.Labels))) return [];
  const all = await cli.engine().unversionedJson<ManagedVolumeJson[]>("GET", "/shoal/v1/volumes");
  return all.filter(({ Labels, NodeID }) => NodeID === "" && isCopy(Labels));
}

export function fetchHistory(cli: Cli, stack: string): Promise<RevisionJson[]> {
  return cli.engine().unversionedJson<RevisionJson[]>("GET", stackPath(stack, "history"), {
    signal: limitRequest(cli),
  });
}

/** Returns the tasks of a service that were created at or after `since`, oldest first. */
export async function fetchTasks(
  cli: Cli,
  { ID }: ServiceJson,
  since?: string,
): Promise<TaskJson[]> {
  const query = { filters: filterQuery({ service: { [ID]: true } }) };
  const tasks = await cli
    .engine()
    .json<TaskJson[]>("GET", "/tasks", { query, signal: limitRequest(cli) })
    .catch((error: unknown) => {
      // A rollback removes the services that the failed deployment has added.
      if (error instanceof DaemonError && error.status === 404) return [];
      throw error;
    });
  return selectTasks(tasks, since);
}

/** Leaves out earlier tasks and those of `shoal service run`, and sorts the rest. */
export function selectTasks(
  tasks: readonly TaskJson[],
  since: string = new Date(0).toISOString(),
): TaskJson[] {
  const createdAt = ({ CreatedAt = "" }: TaskJson) => Date.parse(CreatedAt);
  return tasks
    .filter((task) => createdAt(task) >= Date.parse(since) && task.OneOff?.Kind !== "run")
    .sort((a, b) => createdAt(a) - createdAt(b));
}

/** Returns the services that have release steps, and the jobs that others wait for. */
export function selectMigrations(services: readonly ServiceJson[]): readonly ServiceJson[] {
  const awaited = new Set(
    services
      .flatMap(({ Spec }) => parseDependencies(Spec.Labels ?? {}))
      .flatMap(({ condition, serviceNames }) => (condition === "completed" ? serviceNames : [])),
  );
  return services.filter(({ Spec: { Name = "", Labels = {} }, JobStatus }) =>
    JobStatus === undefined
      ? labelText(shoalLabels.preStart, Labels ?? {}) !== undefined
      : awaited.has(Name.toLowerCase()),
  );
}
