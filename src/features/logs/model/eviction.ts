/** Decides which archived files are removed to stay within the retention and the space. */
import { archivedFilesMax } from "./limits.ts";
import type { Segment } from "./task-log.ts";

export const defaultSpaceBytes: number = 2 * 1024 ** 3;
const defaultDiskShare = 0.1;
/** A file occupies whole blocks, and its task has a directory and a record. */
const fileOverheadBytes = 12 * 1024;

export interface ArchivedFile {
  readonly serviceName: string;
  readonly segment: Segment;
}

export function getDefaultSpace(diskBytes: number): number {
  return Math.min(defaultSpaceBytes, diskBytes * defaultDiskShare);
}

/**
 * Yields the files to remove, in order: those from before `expiredBeforeMs`, and then the oldest file
 * of whichever service uses the most space. A service within an equal share therefore loses nothing.
 */
export function* listEvictions<F extends ArchivedFile>(
  files: readonly F[],
  spaceBytes: number,
  expiredBeforeMs: number,
): Generator<F> {
  const cost = ({ segment }: F) =>
    Math.ceil(Math.max(segment.bytes + fileOverheadBytes, spaceBytes / archivedFilesMax));
  const services = new Map<string, { bytes: number; readonly files: F[] }>();
  let totalBytes = 0;
  for (const file of files) {
    if (file.segment.modifiedMs < expiredBeforeMs) {
      yield file;
      continue;
    }
    const service = services.get(file.serviceName) ?? { bytes: 0, files: [] };
    services.set(file.serviceName, service);
    service.files.push(file);
    service.bytes += cost(file);
    totalBytes += cost(file);
  }
  if (totalBytes <= spaceBytes) return;
  const shares = [...services.values()];
  for (const share of shares) share.files.sort(compareNewestFirst);
  while (totalBytes > spaceBytes) {
    const largest = shares.reduce((most, share) => (share.bytes > most.bytes ? share : most));
    const file = largest.files.pop();
    if (file === undefined) return;
    largest.bytes -= cost(file);
    totalBytes -= cost(file);
    yield file;
  }
}

function compareNewestFirst({ segment: a }: ArchivedFile, { segment: b }: ArchivedFile): number {
  return b.modifiedMs - a.modifiedMs || b.sequence - a.sequence;
}
