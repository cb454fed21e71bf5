/** New content for a secret or config under its name. The old one keeps its id under another name, so that a rollback finds it. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Secret, SecretSpec } from "../../model/secret.ts";
import { nextRun, type Service, specVersionOfThisWrite } from "../../model/service.ts";
import type { FileReference, TaskSpec } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";

/** The two tables; their rows have one shape. */
export type FileTable = "secrets" | "configs";

/** Longest part of the old name that its later one keeps, in characters: names have at most 64. */
const keptNameLengthMax = 55;
const idPartLength = 8;

/** `row` under another name, a new row with `spec`, and every service that uses it on the new one: their tasks follow by a rolling update. */
export function renewFile(
  view: View,
  table: FileTable,
  row: Secret,
  spec: SecretSpec,
  random: Random,
  now: InstantMs,
): ActionGroup {
  const id = random.id();
  const { name } = row.spec;
  const retiredName = `${name.slice(0, keptNameLengthMax)}.${row.id.slice(0, idPartLength)}`;
  const retired = [...view.table(table).all()].filter(({ contentOf }) => contentOf === name);
  const old = new Set([row.id, ...retired.map((one) => one.id)]);
  const users = [...view.table("services").all()].filter(({ spec: { task } }) =>
    task.container[table].some((reference) => old.has(reference.id)),
  );
  const renewed = (reference: FileReference): FileReference =>
    old.has(reference.id) ? { ...reference, id, name } : reference;
  const renamed = (reference: FileReference): FileReference =>
    reference.id === row.id ? { ...reference, name: retiredName } : reference;
  return [
    updateRow(table, row, { spec: { ...row.spec, name: retiredName }, contentOf: name }),
    insertRow(table, { id, spec }),
    ...users.map((service) => follow(service, table, renewed, renamed, now)),
    ...retired
      .filter((one) => !isKept(view, table, one.id, users))
      .map((one) => removeRow(table, one)),
  ];
}

function follow(
  service: Service,
  table: FileTable,
  renewed: (reference: FileReference) => FileReference,
  renamed: (reference: FileReference) => FileReference,
  now: InstantMs,
): Action {
  const { spec } = service;
  const next = { ...spec, task: withFiles(spec.task, table, renewed) };
  return updateRow("services", service, {
    spec: next,
    specVersion: specVersionOfThisWrite,
    previousSpec: { ...spec, task: withFiles(spec.task, table, renamed) },
    previousSpecVersion: service.specVersion,
    updateStatus: null,
    renewedAt: now,
    ...nextRun(next, service, now),
  });
}

function withFiles(
  task: TaskSpec,
  table: FileTable,
  change: (reference: FileReference) => FileReference,
): TaskSpec {
  return { ...task, container: { ...task.container, [table]: task.container[table].map(change) } };
}

/** Whether a retired content may still be wanted: by a rollback, or by a task that runs with it. */
function isKept(view: View, table: FileTable, id: string, users: readonly Service[]): boolean {
  const names = (task: TaskSpec | undefined): boolean =>
    task?.container[table].some((reference) => reference.id === id) ?? false;
  for (const service of view.table("services").all()) {
    // A service that follows has its present spec as the previous one then.
    const previous = users.includes(service) ? service.spec : service.previousSpec;
    if (names(previous?.task)) return true;
  }
  for (const { status, spec } of view.table("tasks").all()) {
    if (!isTerminal(status.state) && names(spec)) return true;
  }
  return false;
}
