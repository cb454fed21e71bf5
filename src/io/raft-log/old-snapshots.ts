/** Keeps superseded snapshots on disk, up to the number that the cluster's spec allows. */
import type { LogDisk } from "./log-disk.ts";

/** The prefix prevents these files from being removed as leftovers when the log is opened. */
const prefix = "old-";

/** Marks the snapshot `name` as old, and keeps only the newest `keepCount` old snapshots. */
export async function retireSnapshot(
  disk: LogDisk,
  name: string,
  keepCount: number,
): Promise<void> {
  if (keepCount > 0) await disk.rename(name, prefix + name);
  else await disk.remove(name);
  await pruneOldSnapshots(disk, keepCount);
}

/** Removes all old snapshots except the newest `keepCount`. */
export async function pruneOldSnapshots(disk: LogDisk, keepCount: number): Promise<void> {
  const old = (await disk.list()).filter((name) => name.startsWith(`${prefix}snapshot-`)).sort();
  for (const name of old.slice(0, Math.max(0, old.length - keepCount))) await disk.remove(name);
}
