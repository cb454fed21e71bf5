/** Describes the rows that a request has written, by the names of objects and fields and without values. */

import type { RowChange } from "../backend/access.ts";
import type { ObjectChange } from "../features/access/model/audit.ts";
import { findChangedPaths } from "../model/changed-paths.ts";
import type { Service } from "../model/service.ts";
import { writeServiceSpec } from "./convert/service-spec.ts";

/** The tables of the objects that users know. The others hold history and bookkeeping. */
const objectTables: readonly string[] = [
  "services",
  "networks",
  "secrets",
  "configs",
  "volumes",
  "users",
  "httpHosts",
];

interface ObjectRow {
  readonly name?: string;
  readonly spec?: { readonly name: string };
  readonly removed?: boolean;
}

/** Collects the net change to each object. A deployment can write a service more than once. */
export class ObjectChanges {
  readonly #changes = new Map<string, RowChange>();

  add(change: RowChange): void {
    if (!objectTables.includes(change.table)) return;
    // A renewal replaces the row of a secret or config, so objects are identified by name.
    const key = `${change.table}/${getName(change)}`;
    const { before } = this.#changes.get(key) ?? change;
    this.#changes.set(key, { ...change, before });
  }

  list(): readonly ObjectChange[] {
    return [...this.#changes.values()].flatMap((change): ObjectChange[] => {
      const { table, before, after } = change;
      const object = { Kind: table.slice(0, -1), Object: getName(change) };
      if (before === null) return after === null ? [] : [{ ...object, Action: "create" }];
      // A removed network keeps its row until its last task has stopped.
      if (after === null || (after as ObjectRow).removed) return [{ ...object, Action: "remove" }];
      const Changed = listChangedFields(table, before, after);
      return Changed.length === 0 ? [] : [{ ...object, Action: "update", Changed }];
    });
  }
}

/** Returns the paths of the changed fields. A service's paths are those of the Engine API. */
export function listChangedFields(table: string, before: object, after: object): readonly string[] {
  // A renewal renames the row with the old content, and inserts a row with the new content.
  if ("contentOf" in after && !("contentOf" in before)) return ["Spec.Data"];
  if (table === "services") return listServiceChanges(before as Service, after as Service);
  const ignored = { id: null, meta: null };
  return findChangedPaths({ ...before, ...ignored }, { ...after, ...ignored }).map((path) =>
    path.replace(/(^|\.)[a-z]/g, (start) => start.toUpperCase()),
  );
}

function listServiceChanges(before: Service, after: Service): readonly string[] {
  const isPhaseChanged = before.canary?.phase !== after.canary?.phase;
  // The leader restores the stable spec once the canaries of an aborted update have stopped.
  const spec =
    isPhaseChanged && after.canary?.phase === "aborting" ? after.canary.stableSpec : after.spec;
  const isPauseChanged = (before.isUpdatePaused ?? false) !== (after.isUpdatePaused ?? false);
  return [
    ...findChangedPaths(
      writeServiceSpec(before.spec, false),
      writeServiceSpec(spec, false),
      "Spec",
    ),
    ...(isPhaseChanged || isPauseChanged ? ["UpdateStatus"] : []),
  ];
}

function getName({ before, after }: RowChange): string {
  const row = (before ?? after) as ObjectRow | null;
  return row?.spec?.name ?? row?.name ?? "";
}
