/**
 * Shares equal values among tasks. Each task is decoded with its own copies of the spec, the labels
 * and many strings, which would make up most of its size.
 */
import type { Service } from "../model/service.ts";
import type { Stored } from "../model/stored.ts";
import type { Task } from "../model/task.ts";
import { type TaskState, taskStates } from "../model/task-state.ts";
import type { TableSet } from "./tables.ts";
import type { TableName } from "./types.ts";

type ServiceFields = Pick<Task, "serviceId" | "serviceName" | "serviceLabels" | "spec">;

/** The last task that was stored, by service row and spec version. */
const lastTasks = new WeakMap<Service, Map<number, Task>>();
const emptyList: readonly never[] = [];

/** Returns a row that is equal to `row`. */
export function withSharedValues(tables: TableSet, name: TableName, row: Stored): Stored {
  return name === "tasks" ? shareTask(tables, row as Task) : row;
}

function shareTask(tables: TableSet, task: Task): Task {
  const service = tables.services.get(task.serviceId);
  // Such a row was not decoded, so it has no copies.
  if (service?.spec.task === task.spec) return task;
  const previous = tables.tasks.get(task.id);
  const siblings = service && (lastTasks.get(service) ?? new Map<number, Task>());
  const sibling = siblings?.get(task.specVersion);
  const model = previous ?? sibling ?? (service && toServiceFields(service));
  const { status } = task;
  // With object spread, V8 would create a separate hidden class for every row.
  const shared: Task = Object.assign({}, task, {
    id: share(previous?.id, task.id),
    serviceId: share(model?.serviceId, task.serviceId),
    serviceName: share(model?.serviceName, task.serviceName),
    serviceLabels: share(model?.serviceLabels, task.serviceLabels),
    spec:
      [model?.spec, service?.spec.task].find((spec) => isIdentical(spec, task.spec)) ?? task.spec,
    nodeId: tables.nodes.get(task.nodeId ?? "")?.id ?? task.nodeId,
    desired: shareState(task.desired),
    status: Object.assign({}, status, {
      state: shareState(status.state),
      message: share(sibling?.status.message, status.message),
    }),
    attachments: share(previous?.attachments ?? emptyList, task.attachments),
    hostPorts: share(emptyList, task.hostPorts),
    genericResources: share(emptyList, task.genericResources),
  });
  if (service && siblings) lastTasks.set(service, siblings.set(task.specVersion, shared));
  return shared;
}

function toServiceFields({ id, spec }: Service): ServiceFields {
  return { serviceId: id, serviceName: spec.name, serviceLabels: spec.labels, spec: spec.task };
}

function shareState(state: TaskState): TaskState {
  return taskStates.find((known) => known === state) ?? state;
}

function share<T>(known: T | undefined, value: T): T {
  return isIdentical(known, value) ? (known as T) : value;
}

/** The order of keys counts, so that sharing changes nothing in what a manager encodes. */
function isIdentical(a: unknown, b: unknown): boolean {
  if (a === b) return true;
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return false;
  if (Array.isArray(a) || Array.isArray(b)) {
    if (!Array.isArray(a) || !Array.isArray(b) || a.length !== b.length) return false;
    return a.every((item, index) => isIdentical(item, b[index]));
  }
  const keys = Object.keys(a);
  let index = 0;
  for (const key in b) {
    if (key !== keys[index++] || !isIdentical(a[key as never], b[key as never])) return false;
  }
  return index === keys.length;
}
