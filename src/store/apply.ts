/**
 * Applies one log entry to the tables. Each group of actions is atomic, and the result is the same
 * on every manager.
 */
import { assert } from "../lib/assert.ts";
import type { InstantMs } from "../lib/clock.ts";
import { specVersionOfThisWrite } from "../model/service.ts";
import type { Meta, Stored } from "../model/stored.ts";
import { withSharedValues } from "./shared-values.ts";
import { completeRow, genericTable, type TableSet } from "./tables.ts";
import type { Action, ActionGroup, Change, EntryBody, GroupResult, TableName } from "./types.ts";

export interface Applied {
  readonly results: readonly GroupResult[];
  /**
   * One change for each row that the entry modified, in the order in which the rows were first
   * written.
   */
  readonly changes: readonly Change[];
}

/**
 * Applies the groups in order. Each action sees the effects of all earlier actions. Rows that this
 * entry writes get the version `index`.
 */
export function applyEntry(tables: TableSet, index: number, body: EntryBody): Applied {
  const results: GroupResult[] = [];
  const steps: Step[] = [];
  for (const group of body.groups) {
    const stepsBefore = steps.length;
    const result = applyGroup(tables, group, index, body.at, steps);
    if (!result.ok) undo(tables, steps, stepsBefore);
    results.push(result);
  }
  return { results, changes: mergeSteps(steps) };
}

/** One row change that has been applied. */
interface Step {
  readonly table: TableName;
  readonly before: Stored | undefined;
  readonly after: Stored | undefined;
}
type Refusal = Extract<GroupResult, { readonly ok: false }>["reason"];

function applyGroup(
  tables: TableSet,
  group: ActionGroup,
  index: number,
  at: InstantMs,
  steps: Step[],
): GroupResult {
  for (const action of group) {
    const id = action.kind === "put" ? action.row.id : action.id;
    const table = genericTable(tables, action.table);
    const before = table.get(id);
    const refused = (reason: Refusal): GroupResult => ({
      ok: false,
      reason,
      table: action.table,
      id,
    });
    const conflict = versionConflict(before, action.expect);
    if (conflict !== null) return refused(conflict);
    if (action.kind === "check") continue;
    if (action.kind === "remove" && isUsed(tables, action.table, id)) return refused("stale");
    const after =
      action.kind === "put"
        ? withSharedValues(tables, action.table, withMeta(action, before, index, at))
        : undefined;
    const indexConflict = after === undefined ? null : table.findUniqueConflict(after);
    if (indexConflict !== null) return refused(indexConflict);
    table.replace(before, after);
    steps.push({ table: action.table, before, after });
  }
  return { ok: true };
}

/**
 * Returns whether a service uses the secret or config. A service may have started to use it after
 * the removal was proposed.
 */
function isUsed(tables: TableSet, table: TableName, id: string): boolean {
  if (table === "secrets") return tables.services.idsBy("secret", id).length > 0;
  return table === "configs" && tables.services.idsBy("config", id).length > 0;
}

function versionConflict(
  before: Stored | undefined,
  expectedVersion: number | null,
): Refusal | null {
  if (expectedVersion === null) return before === undefined ? null : "exists";
  if (before === undefined) return "missing";
  return before.meta.version === expectedVersion ? null : "stale";
}

/**
 * Returns the row to store, with its version and timestamps. A service also gets its spec version.
 */
function withMeta(
  action: Extract<Action, { readonly kind: "put" }>,
  before: Stored | undefined,
  index: number,
  at: InstantMs,
): Stored {
  const meta = nextMeta(before?.meta, index, at);
  const row = completeRow(action.table, action.row);
  if (action.table === "services" && action.row.specVersion === specVersionOfThisWrite) {
    const service = { ...row, specVersion: index, meta };
    return service;
  }
  // With object spread, V8 would create a separate hidden class for every row.
  return Object.assign({}, row, { meta });
}

function nextMeta(before: Meta | undefined, version: number, updatedAt: InstantMs): Meta {
  if (before === undefined)
    return { version, createdVersion: version, createdAt: updatedAt, updatedAt };
  const { createdVersion, createdAt } = before;
  if (createdVersion === undefined) return { version, createdAt, updatedAt };
  return { version, createdVersion, createdAt, updatedAt };
}

/** Rolls back all steps from index `keepCount` onward, in reverse order. */
function undo(tables: TableSet, steps: Step[], keepCount: number): void {
  while (steps.length > keepCount) {
    const step = steps.pop();
    assert(step !== undefined, "there is a step to undo");
    genericTable(tables, step.table).replace(step.after, step.before);
  }
}

/**
 * Merges the steps into one change per row, from its state before the entry to its state after it.
 */
function mergeSteps(steps: readonly Step[]): readonly Change[] {
  const merged = new Map<
    string,
    { table: TableName; before: Stored | null; after: Stored | null }
  >();
  for (const step of steps) {
    const id = step.before?.id ?? step.after?.id ?? "";
    const key = `${step.table}/${id}`;
    const earlier = merged.get(key);
    if (earlier === undefined) {
      merged.set(key, {
        table: step.table,
        before: step.before ?? null,
        after: step.after ?? null,
      });
    } else {
      earlier.after = step.after ?? null;
    }
  }
  const changes = [...merged.values()].filter(
    (change) => change.before !== null || change.after !== null,
  );
  // The cast is safe because each pair of rows comes from the table that it names.
  return changes as unknown as readonly Change[];
}
