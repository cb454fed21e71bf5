/** Snapshots that the log does not go on from any more: as many stay on the disk as the cluster's spec wants. */
import type { LogDisk } from "./log-disk.ts";

/** Keeps its files from being taken for leftovers when the log is opened. */
const prefix = "old-";

/** Puts the snapshot `name` among the old ones, of which the last `keep` stay. */
export async function retireSnapshot(disk: LogDisk, name: string, keep: number): Promise<void> {
  if (keep > 0) await disk.rename(name, prefix + name);
  else await disk.remove(name);
  await pruneOldSnapshots(disk, keep);
}

/** Removes all old snapshots but the last `keep`. */
export async function pruneOldSnapshots(disk: LogDisk, keep: number): Promise<void> {
  const old = (await disk.list()).filter((name) => name.startsWith(`${prefix}snapshot-`)).sort();
  for (const name of old.slice(0, Math.max(0, old.length - keep))) await disk.remove(name);
}
