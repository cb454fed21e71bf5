/** One spec in memory for all tasks of a service: each is decoded with a copy, which is most of its size. */
import type { Stored } from "../model/stored.ts";
import type { Task, TaskSpec } from "../model/task.ts";
import type { TableSet } from "./tables.ts";
import type { TableName } from "./types.ts";

const texts = new WeakMap<TaskSpec, string>();

/** A row equal to `row`; a task has its service's own spec object where that says the same. */
export function withSharedSpec(tables: TableSet, name: TableName, row: Stored): Stored {
  if (name !== "tasks") return row;
  const task = row as Task;
  const spec = tables.services.get(task.serviceId)?.spec.task;
  if (spec === undefined || spec === task.spec) return row;
  if (!texts.has(spec)) texts.set(spec, JSON.stringify(spec));
  if (texts.get(spec) !== JSON.stringify(task.spec)) return row;
  return Object.assign({}, task, { spec });
}
