/** Lists and shortens the files of a container's log. Nothing here needs free space. */
import { lstat, open } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { listDirectory } from "../../../../io/files/own-files.ts";

export interface LogFile {
  readonly path: string;
  readonly bytes: number;
}

/** Returns the current file at `logPath` and its rotated files, in no order. */
export async function listLogFiles(logPath: string): Promise<readonly LogFile[]> {
  if (logPath === "") return [];
  const files: LogFile[] = [];
  for (const name of await listDirectory(dirname(logPath))) {
    if (name.replace(/\.\d+(?:\.gz)?$/, "") !== basename(logPath)) continue;
    const path = join(dirname(logPath), name);
    // A rotation may have renamed the file.
    const stats = await lstat(path).catch(() => null);
    if (stats?.isFile()) files.push({ path, bytes: stats.size });
  }
  return files;
}

/** Shortens a log to the whole lines in its last `bytesMax` bytes. Lines that arrive meanwhile may be lost. */
export async function keepEndOfLog(path: string, bytesMax: number): Promise<void> {
  const file = await open(path, "r+");
  try {
    const { size } = await file.stat();
    if (size <= bytesMax) return;
    const { buffer } = await file.read(Buffer.alloc(bytesMax), 0, bytesMax, size - bytesMax);
    const lines = buffer.subarray(buffer.indexOf("\n") + 1);
    // Truncate first, because overwriting needs free space on a copy-on-write file system.
    await file.truncate(lines.byteLength);
    await file.write(lines, 0, lines.byteLength, 0);
  } finally {
    await file.close();
  }
}
