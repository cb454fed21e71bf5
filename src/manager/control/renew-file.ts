/**
 * Replaces the content of a secret or config under the same name. The old row keeps its ID and is
 * renamed, so that a rollback can use it.
 */

import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Secret, SecretSpec } from "../../model/secret.ts";
import { type Service, specVersionOfThisWrite } from "../../model/service.ts";
import type { FileReference, TaskSpec } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { tryRequirement } from "../common/user-namespace-refusal.ts";
import { lacksRollbackTarget, selectRollbackSpec } from "./rollback-target.ts";

/** The two tables, whose rows have the same shape. */
export type FileTable = "secrets" | "configs";

/**
 * The maximum length of the original name within a retired name, because names are limited to 64
 * characters.
 */
const keptNameLengthMax = 55;
const idPartLength = 8;
/** @limit Stacks and revisions: Updates of a secret that a revision can follow. An older revision cannot be restored. */
const withdrawnIdsMax = 100;

/**
 * Returns the actions that rename `row`, create a row with `spec`, and point every service that
 * uses it to the new row. This starts a rolling update, but runs no job and no release step.
 * `withdraws` is true if no rollback of a stack may bring the old content back.
 */
export function renewFile(
  view: View,
  table: FileTable,
  row: Secret,
  spec: SecretSpec,
  random: Random,
  now: InstantMs,
  withdraws = false,
): ActionGroup {
  const id = random.id();
  const { name } = row.spec;
  const retiredName = toRetiredName(row);
  const retiredRows = [...view.table(table).all()].filter(({ contentOf }) => contentOf === name);
  const oldIds = new Set([row.id, ...retiredRows.map((retiredRow) => retiredRow.id)]);
  const affectedServices = [...view.table("services").all()].filter(({ spec: { task } }) =>
    task.container[table].some((reference) => oldIds.has(reference.id)),
  );
  const toNewReference = (reference: FileReference): FileReference =>
    oldIds.has(reference.id) ? { ...reference, id, name } : reference;
  const toRetiredReference = (reference: FileReference): FileReference =>
    reference.id === row.id ? { ...reference, name: retiredName } : reference;
  // A rollback to another version undoes that version, and not the withdrawal.
  const selectForPrevious = (service: Service) =>
    withdraws && selectRollbackSpec(view, service, service.spec) !== service.spec
      ? toNewReference
      : toRetiredReference;
  const replaces = [...(row.replaces ?? []), row.id].slice(-withdrawnIdsMax);
  return [
    updateRow(table, row, { spec: { ...row.spec, name: retiredName }, contentOf: name }),
    insertRow(table, { id, spec, ...(withdraws && { replaces }) }),
    ...affectedServices.map((service) =>
      updateServiceFiles(view, service, table, toNewReference, selectForPrevious(service), now),
    ),
    ...retiredRows
      .filter((retiredRow) => !isStillNeeded(view, table, retiredRow.id, affectedServices))
      .map((retiredRow) => removeRow(table, retiredRow)),
  ];
}

export function toRetiredName({ id, spec }: Secret): string {
  return `${spec.name.slice(0, keptNameLengthMax)}.${id.slice(0, idPartLength)}`;
}

function updateServiceFiles(
  view: View,
  service: Service,
  table: FileTable,
  toNewReference: (reference: FileReference) => FileReference,
  toRetiredReference: (reference: FileReference) => FileReference,
  now: InstantMs,
): Action {
  const spec = tryRequirement(view, service);
  const nextSpec = { ...spec, task: mapFileReferences(spec.task, table, toNewReference) };
  const previous = selectRollbackSpec(view, service, nextSpec);
  return updateRow("services", service, {
    spec: nextSpec,
    specVersion: specVersionOfThisWrite,
    previousSpec: lacksRollbackTarget(view, service)
      ? null
      : { ...previous, task: mapFileReferences(previous.task, table, toRetiredReference) },
    previousSpecVersion: service.specVersion,
    updateStatus: null,
    renewedAt: now,
  });
}

function mapFileReferences(
  task: TaskSpec,
  table: FileTable,
  change: (reference: FileReference) => FileReference,
): TaskSpec {
  return { ...task, container: { ...task.container, [table]: task.container[table].map(change) } };
}

/** Returns whether retired content is still needed by a possible rollback or a live task. */
function isStillNeeded(
  view: View,
  table: FileTable,
  id: string,
  affectedServices: readonly Service[],
): boolean {
  const usesFile = (task: TaskSpec | undefined): boolean =>
    task?.container[table].some((reference) => reference.id === id) ?? false;
  for (const service of view.table("services").all()) {
    const previous = affectedServices.includes(service)
      ? selectRollbackSpec(view, service, service.spec)
      : service.previousSpec;
    if (usesFile(previous?.task)) return true;
  }
  for (const { status, spec } of view.table("tasks").all()) {
    if (!isTerminal(status.state) && usesFile(spec)) return true;
  }
  return false;
}
