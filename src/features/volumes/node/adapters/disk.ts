/** Measures and flushes directories through the core, so that no work on the event loop grows with their size. */
import { runToEnd } from "./child-process.ts";

export interface DirectoryUsage {
  readonly sizeBytes: number;
  readonly hasSubvolumes: boolean;
}

/** Returns the disk usage of a directory. Files may vanish while it is measured. */
export async function measureDirectory(
  corePath: string,
  directory: string,
  signal: AbortSignal,
): Promise<DirectoryUsage> {
  return JSON.parse(await runToEnd(corePath, ["volume", "measure", directory], { signal }));
}

/** Writes all changes of the file system that contains `directory` to its disk. */
export async function flushFileSystem(
  corePath: string,
  directory: string,
  signal: AbortSignal,
): Promise<void> {
  await runToEnd(corePath, ["volume", "flush", directory], { signal });
}
