/** Long reads of the store that let entries be applied between their steps. */
import type { Steps } from "../lib/steps.ts";
import { tableNames } from "./definitions.ts";
import type { Store, StoreSnapshot, View } from "./types.ts";

/** The log grows between the steps of a snapshot, so steps that only collect rows are large. */
const rowsPerStep = 8_192;

/**
 * Runs `read` on a view that is pinned at the first step. The caller must run the generator to
 * completion or close it.
 */
export function* readPinned<T>(store: Store, read: (view: View) => Steps<T>): Steps<T> {
  const { view, release } = store.pin();
  try {
    return yield* read(view);
  } finally {
    release();
  }
}

/** Performs `Store.save` in steps. */
export function snapshotInSteps(store: Store): Steps<StoreSnapshot> {
  return readPinned(store, function* (view) {
    const tables: Record<string, unknown> = {};
    for (const name of tableNames) {
      const rows: unknown[] = [];
      for (const row of view.table(name).all()) if (rows.push(row) % rowsPerStep === 0) yield;
      tables[name] = rows;
    }
    return { index: view.index, tables } as StoreSnapshot;
  });
}
