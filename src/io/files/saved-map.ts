/** A small map of hints that survives a restart. Losing its file loses nothing but the hints. */
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { readChecked, writeChecked } from "./checked-json.ts";

/** The entries that were set first are dropped beyond this number. */
export const savedEntriesMax = 1_000;

export interface Hints {
  get(key: string): string | undefined;
  /** Resolves when the entry is stored, or has failed to be stored. */
  set(key: string, value: string): unknown;
}

export async function openSavedMap(path: string, log: Pick<Log, "warn">): Promise<Hints> {
  const warn = (message: string) => (error: unknown) =>
    void log.warn({ path, error: errorMessage(error) }, message);
  const entries =
    (await readChecked(path)
      .then((value) => new Map(value as readonly (readonly [string, string])[] | null))
      .catch(warn("ignoring a file that cannot be read"))) ?? new Map<string, string>();
  let saving = Promise.resolve();
  return {
    get: (key) => entries.get(key),
    async set(key, value) {
      if (entries.get(key) === value) return;
      entries.delete(key);
      entries.set(key, value);
      for (const oldest of entries.keys()) {
        if (entries.size <= savedEntriesMax) break;
        entries.delete(oldest);
      }
      saving = saving
        .then(() => writeChecked(path, [...entries]))
        .catch(warn("a hint could not be stored, and lasts only until the next restart"));
      await saving;
    },
  };
}
