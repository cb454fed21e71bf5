/** Builds and finds the one-off tasks of a service. */

import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { readOwnNames } from "../../model/etc-entries.ts";
import { getMountImage } from "../../model/image-mounts.ts";
import { isReplicaVolume } from "../../model/image-volumes.ts";
import { findLabel, type LabelDefinition, shoalLabels } from "../../model/labels.ts";
import type { OneOff } from "../../model/one-off.ts";
import type { Service, ServiceSpec } from "../../model/service.ts";
import type { ContainerSpec, Task, TaskSpec } from "../../model/task.ts";
import { isGeneratedHostname } from "../../model/task-hostname.ts";
import { isPerSlot } from "../../model/task-volumes.ts";
import { insertRow } from "../../store/actions.ts";
import type { Action, View } from "../../store/types.ts";
import { dataLocation } from "../common/data-location.ts";
import { buildTask } from "../common/rows.ts";
import { tryRequirement } from "../common/user-namespace-refusal.ts";

/** The other labels concern routes, checks or the relation between replicas. */
const inheritedLabels: ReadonlySet<LabelDefinition | undefined> = new Set([
  shoalLabels.affinity,
  shoalLabels.allowFrom,
  shoalLabels.api,
  shoalLabels.containerOptions,
  shoalLabels.dependsOn,
  shoalLabels.devices,
  shoalLabels.logs,
  shoalLabels.priority,
  shoalLabels.reserveDevices,
  shoalLabels.runtime,
  shoalLabels.secretEnv,
  shoalLabels.storageSize,
  shoalLabels.userNamespace,
  shoalLabels.userNamespaceSource,
]);

export const noHealthCheck: ContainerSpec["health"] = {
  test: ["NONE"],
  intervalNs: 0,
  timeoutNs: 0,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 0,
};

export interface OneOffOverrides {
  /** Variables in `env` add to those of the service. */
  readonly container?: Partial<ContainerSpec>;
  readonly nodeId?: string;
}

/**
 * Returns a task with the desired state `ready`. It is a job's first task to its node, so its
 * container is named `SERVICE.0.TASK`, and it is placed with the data of the service's first slot.
 */
export function createOneOffTask(
  view: View,
  service: Service,
  oneOff: OneOff,
  { container = {}, nodeId }: OneOffOverrides,
  now: InstantMs,
  random: Random,
): { readonly id: string; readonly action: Action } {
  const task = toOneOffSpec(service.spec.task, container);
  const isPull = oneOff.kind === "pull";
  const labels = Object.entries(tryRequirement(view, service).labels).filter(
    ([key]) => !key.startsWith("shoal.") || (!isPull && inheritedLabels.has(findLabel(key))),
  );
  const spec = {
    ...service.spec,
    labels: Object.fromEntries(labels),
    ports: [],
    task: isPull ? withImagesOnly(task) : task,
  };
  const { job: _, ...rest } = service;
  const target = {
    slot: 1,
    nodeId: nodeId ?? null,
    desired: "ready",
    startNotBefore: null,
    waitsFor: null,
    data: isPull ? null : dataLocation(service, 1, view),
  } as const;
  const row = { ...buildTask({ ...rest, spec }, target, now, random), jobIteration: 0, oneOff };
  return { id: row.id, action: insertRow("tasks", row) };
}

/** Returns the source of a mount that exists once for each slot, which a one-off task does not have. */
export function findSlotMount({ task }: ServiceSpec): string | null {
  const mounts = task.container.mounts.filter((mount) => !isReplicaVolume(mount));
  return mounts.find(({ source }) => isPerSlot(source ?? ""))?.source ?? null;
}

export function listOneOffTasks(view: View, serviceId: string, kind: OneOff["kind"]): Task[] {
  const tasks = [...view.table("tasks").by("one-off", serviceId)];
  return tasks.filter(({ oneOff, desired }) => oneOff?.kind === kind && desired !== "remove");
}

function toOneOffSpec(task: TaskSpec, overrides: Partial<ContainerSpec>): TaskSpec {
  const added = overrides.env ?? [];
  const names = new Set(added.map((entry) => entry.split("=")[0]));
  const kept = task.container.env.filter((entry) => !names.has(entry.split("=")[0]));
  return {
    ...task,
    container: {
      ...task.container,
      tty: false,
      openStdin: false,
      hostname: isGeneratedHostname(task.container.hostname) ? null : task.container.hostname,
      mounts: task.container.mounts.filter((mount) => !isReplicaVolume(mount)),
      ...overrides,
      env: [...kept, ...added],
      // The service's names must lead to its replicas.
      hosts: task.container.hosts.filter((line) => readOwnNames(line) === null),
      health: noHealthCheck,
    },
    restart: { condition: "none", delayNs: null, maxAttempts: null, windowNs: null },
    placement: task.placement && { ...task.placement, maxReplicas: 0 },
    networks: task.networks.map((attachment) => ({ ...attachment, aliases: [] })),
  };
}

/** A pull must not wait for room, for an address or for a volume. */
function withImagesOnly(task: TaskSpec): TaskSpec {
  const mounts = task.container.mounts.flatMap((mount) => {
    const source = getMountImage(mount);
    return source === null ? [] : { ...mount, kind: "image" as const, source, volume: null };
  });
  return {
    ...task,
    container: { ...task.container, mounts, secrets: [], configs: [], sysctls: {} },
    reservations: null,
    genericReservations: [],
    networks: [],
    logDriver: null,
  };
}
