/**
 * Shares equal values among tasks. Each task is decoded with its own copies of the spec, the labels
 * and many strings, which would make up most of its size.
 */
import type { Service } from "../model/service.ts";
import type { Stored } from "../model/stored.ts";
import type { Task, TaskStatus } from "../model/task.ts";
import { type TaskState, taskStates } from "../model/task-state.ts";
import type { TableSet } from "./tables.ts";
import type { TableName } from "./types.ts";

type ServiceFields = Pick<Task, "serviceId" | "serviceName" | "serviceLabels" | "spec">;

/** A task that was stored recently, by service row and spec version. */
const lastTasks = new WeakMap<Service, Map<number, Sibling>>();
const emptyList: readonly never[] = [];

/** Packed tasks are decoded with the same objects, which then need no comparison. */
interface Sibling {
  readonly task: Task;
  readonly decodedSpec: Task["spec"];
  readonly decodedLabels: Task["serviceLabels"];
}
type Writable<T> = { -readonly [Field in keyof T]: T[Field] };

/** Returns a row that is equal to `row`. */
export function withSharedValues(tables: TableSet, name: TableName, row: Stored): Stored {
  if (name !== "tasks") return row;
  const task = row as Task;
  // Such a row was not decoded, so it has no copies.
  if (tables.services.get(task.serviceId)?.spec.task === task.spec) return task;
  // With object spread, V8 would create a separate hidden class for every row.
  const copy = Object.assign({}, task, { status: Object.assign({}, task.status) });
  return shareInPlace(tables, copy, tables.tasks.get(task.id));
}

/** Shares the values of a task that nothing else refers to. `previous` is its stored version. */
export function shareInPlace(tables: TableSet, task: Writable<Task>, previous?: Task): Task {
  const service = tables.services.get(task.serviceId);
  const siblings = service && findSiblings(service);
  const sibling = siblings?.get(task.specVersion);
  const model = previous ?? sibling?.task ?? (service && toServiceFields(service));
  const { spec, serviceLabels } = task;
  const status: Writable<TaskStatus> = task.status;
  task.id = share(previous?.id, task.id);
  task.serviceId = share(model?.serviceId, task.serviceId);
  task.serviceName = share(model?.serviceName, task.serviceName);
  task.serviceLabels =
    sibling?.decodedLabels === serviceLabels
      ? sibling.task.serviceLabels
      : share(model?.serviceLabels, serviceLabels);
  task.spec =
    sibling?.decodedSpec === spec
      ? sibling.task.spec
      : ([model?.spec, service?.spec.task].find((known) => isIdentical(known, spec)) ?? spec);
  task.nodeId = tables.nodes.get(task.nodeId ?? "")?.id ?? task.nodeId;
  task.desired = shareState(task.desired);
  task.attachments = share(previous?.attachments ?? emptyList, task.attachments);
  task.hostPorts = share(emptyList, task.hostPorts);
  task.genericResources = share(emptyList, task.genericResources);
  status.state = shareState(status.state);
  status.message = share(sibling?.task.status.message, status.message);
  // Replacing the sibling with each task of a snapshot would only make work for the collector.
  if (sibling?.decodedSpec !== spec || sibling.task.status.message !== status.message) {
    siblings?.set(task.specVersion, { task, decodedSpec: spec, decodedLabels: serviceLabels });
  }
  return task;
}

function findSiblings(service: Service): Map<number, Sibling> {
  const known = lastTasks.get(service);
  if (known !== undefined) return known;
  const siblings = new Map<number, Sibling>();
  lastTasks.set(service, siblings);
  return siblings;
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
