/** Builds the rows and actions that the orchestrator writes. */

import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { isRouted } from "../../model/http-routes.ts";
import type { Service } from "../../model/service.ts";
import type { DataLocation, PastFailure, Task, TaskStatus } from "../../model/task.ts";
import { isBefore, isTerminal, type TaskState } from "../../model/task-state.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup } from "../../store/types.ts";
import type { Decision } from "./controller.ts";

/** Collects the action groups of one reconciliation and the earliest requeue time. */
export class DecisionBuilder {
  readonly groups: ActionGroup[] = [];
  #requeueAt: InstantMs | null = null;

  /** Adds a group, unless it is empty. */
  add(group: ActionGroup): void {
    if (group.length > 0) this.groups.push(group);
  }

  /** Requests another reconciliation no later than `at`. */
  requeueAt(at: InstantMs): void {
    if (this.#requeueAt === null || at < this.#requeueAt) this.#requeueAt = at;
  }

  decision(): Decision {
    return { groups: this.groups, requeueAt: this.#requeueAt };
  }
}

export interface NewTask {
  readonly slot: number;
  /** The node, if it is predetermined, as it is for a global service. */
  readonly nodeId: string | null;
  readonly desired: "ready" | "running";
  readonly startNotBefore: InstantMs | null;
  readonly waitsFor: string | null;
  readonly pastFailures?: readonly PastFailure[];
  readonly failingSince?: InstantMs | undefined;
  readonly replaces?: string;
  readonly withdrawnFrom?: readonly string[];
  readonly data?: DataLocation | null;
  readonly lastNodeId?: string | null;
  readonly isCanary?: true | undefined;
  readonly isAdmitted?: boolean;
  readonly hasVersionRun?: boolean;
}

/**
 * Returns whether the service's tasks need the allocator. A task without networks and ports is
 * created as pending, which saves a write on every manager.
 */
function needsAllocator({ spec }: Service): boolean {
  if (isRouted(spec.labels)) return true;
  return spec.task.networks.length > 0 || spec.ports.length > 0;
}

/** Creates a task from the service's current spec. */
export function createTask(
  service: Service,
  task: NewTask,
  now: InstantMs,
  random: Random,
): Action {
  return insertRow("tasks", buildTask(service, task, now, random));
}

export function buildTask(
  service: Service,
  {
    slot,
    nodeId,
    desired,
    startNotBefore,
    waitsFor,
    pastFailures = [],
    failingSince,
    replaces,
    withdrawnFrom,
    data,
    lastNodeId,
    isCanary,
    isAdmitted,
    hasVersionRun,
  }: NewTask,
  now: InstantMs,
  random: Random,
): Omit<Task, "meta"> {
  return {
    id: random.id(),
    serviceId: service.id,
    serviceName: service.spec.name,
    serviceLabels: service.spec.labels,
    slot,
    nodeId,
    spec: withRunVariables(service),
    specVersion: service.specVersion,
    ...(service.job === undefined ? {} : { jobIteration: service.job.iteration }),
    desired,
    startNotBefore,
    waitsFor,
    ...(replaces === undefined ? {} : { replaces }),
    ...(withdrawnFrom === undefined ? {} : { withdrawnFrom }),
    ...(pastFailures.length === 0 ? {} : { pastFailures }),
    ...(failingSince === undefined ? {} : { failingSince }),
    ...(data == null ? {} : { data }),
    ...(lastNodeId == null ? {} : { lastNodeId }),
    ...(isCanary && { isCanary }),
    ...(isAdmitted && { isAdmitted }),
    ...(hasVersionRun && { hasVersionRun }),
    status: {
      ...(needsAllocator(service)
        ? { state: "new", message: "created" }
        : { state: "pending", message: "pending task scheduling" }),
      error: null,
      exitCode: null,
      containerId: null,
      pid: 0,
      at: now,
      appliedAt: now,
    },
    attachments: [],
    hostPorts: service.spec.ports.filter((port) => port.mode === "host"),
    genericResources: [],
  };
}

/**
 * Changes a task's desired state, which also ends its suspension. An unassigned task that must stop
 * is marked as shut down here, because no node will report it.
 */
export function setDesiredState(
  task: Task,
  desired: TaskState,
  now: InstantMs,
  reason: Pick<Task, "stopReason"> = {},
): Action {
  const changed = { desired, ...reason, ...(task.suspension != null && { suspension: null }) };
  if (!isTerminal(desired) || !isBefore(task.status.state, "assigned")) {
    return updateRow("tasks", task, changed);
  }
  const status: TaskStatus = {
    ...task.status,
    state: "shutdown",
    message: "stopped before it was assigned to a node",
    error: null,
    at: now,
    appliedAt: now,
  };
  return updateRow("tasks", task, { ...changed, status });
}

function withRunVariables({ spec: { task }, job }: Service): Task["spec"] {
  if (job?.variables === undefined || job.variables.iteration !== job.iteration) return task;
  const added = job.variables.env;
  const names = new Set(added.map((entry) => entry.split("=")[0]));
  const kept = task.container.env.filter((entry) => !names.has(entry.split("=")[0]));
  return { ...task, container: { ...task.container, env: [...kept, ...added] } };
}
