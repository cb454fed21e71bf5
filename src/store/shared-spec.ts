/**
 * Shares one spec object among all tasks of a service. Each task is decoded with its own copy,
 * which makes up most of its size.
 */
import type { Stored } from "../model/stored.ts";
import type { Task, TaskSpec } from "../model/task.ts";
import type { TableSet } from "./tables.ts";
import type { TableName } from "./types.ts";

const specJsonCache = new WeakMap<TaskSpec, string>();

/** Returns a row equal to `row`. A task shares the spec object of its service or of its previous version if that is equal. */
export function withSharedSpec(tables: TableSet, name: TableName, row: Stored): Stored {
  if (name !== "tasks") return row;
  const task = row as Task;
  const current = tables.services.get(task.serviceId)?.spec.task;
  if (current === task.spec) return row;
  const text = JSON.stringify(task.spec);
  for (const spec of [current, tables.tasks.get(task.id)?.spec]) {
    if (spec === undefined) continue;
    if (!specJsonCache.has(spec)) specJsonCache.set(spec, JSON.stringify(spec));
    if (specJsonCache.get(spec) === text) return Object.assign({}, task, { spec });
  }
  return row;
}
