/** Opens the durable Raft log, either in a local directory or on any LogDisk. */
import { setImmediate } from "node:timers/promises";
import { assert, present } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import { diskThresholds } from "../../model/disk-level.ts";
import { lockDirectory } from "../files/directory-lock.ts";
import type { LogCipher } from "./cipher.ts";
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES } from "./format.ts";
import { type LogDisk, type LogFile, openLogDisk } from "./log-disk.ts";
import { openRecoveringLog, type RecoveringLog } from "./recovering-log.ts";
import { type Recovered, recover, type Segment, SPARE_NAME, segmentName } from "./recovery.ts";
import { type RaftLog, SegmentedLog } from "./segmented-log.ts";

/**
 * The size of one segment. Segments are preallocated, because syncing overwritten blocks is about
 * twice as fast as syncing a growing file.
 */
const SEGMENT_BYTES: number = 8 * 1024 * 1024;
/** The space that `hasSpaceFor` keeps free. It is the least at which a node's disk counts as full. */
const FREE_MARGIN_BYTES: number = diskThresholds(0).fullBelow;
export interface RaftLogOptions {
  readonly segmentBytes?: number;
  readonly freeMarginBytes?: number;
  readonly unlock?: () => Promise<void>;
  /**
   * The encryption keys. Without them, nothing is encrypted and an encrypted log cannot be read.
   */
  readonly cipher?: LogCipher | null;
  /** Yields to the event loop during long operations. If it is absent, they do not yield. */
  readonly nextTurn?: () => Promise<void>;
  /**
   * Returns how many superseded snapshots to keep on disk. It is called at each snapshot. The
   * default is 0.
   */
  readonly oldSnapshotsMax?: () => number;
}

export interface LogDirectoryOptions {
  readonly directory: string;
  readonly log: Log;
  readonly cipher?: LogCipher | null;
  readonly oldSnapshotsMax?: () => number;
}

/**
 * Opens and locks the log in `directory`, creating it if necessary. A save that changes only the
 * commit index is deferred until the next write, because a restarted peer learns that index again
 * (Raft 5.2 requires only the term, vote and log).
 *
 * Throws ShoalError "conflict" if another process holds the lock. Throws "internal" with the file,
 * offset and remedy if the log is corrupt, or with the key ID and key file if its key is not
 * available.
 */
export function openRaftLog(options: LogDirectoryOptions): Promise<RaftLog> {
  return withLockedDisk(options, (disk, logOptions) => openLogOn(disk, options.log, logOptions));
}

/** Like `openRaftLog`, but the log waits for a disk that cannot be written (see recovering-log.ts). */
export function openRecoveringRaftLog(
  options: LogDirectoryOptions & { readonly clock: Clock },
): Promise<RecoveringLog> {
  return withLockedDisk(options, (disk, logOptions) =>
    openRecoveringLogOn(disk, options.log, options.clock, logOptions),
  );
}

async function withLockedDisk<T>(
  { directory, cipher = null, oldSnapshotsMax = () => 0 }: LogDirectoryOptions,
  open: (disk: LogDisk, options: RaftLogOptions) => Promise<T>,
): Promise<T> {
  const disk = await openLogDisk(directory);
  try {
    const release = await lockDirectory(directory);
    const unlock = async (): Promise<void> => {
      await disk.close();
      await release();
    };
    try {
      return await open(disk, { unlock, cipher, oldSnapshotsMax, nextTurn: setImmediate });
    } catch (error) {
      await release();
      throw error;
    }
  } catch (error) {
    await disk.close();
    throw error;
  }
}

/** Opens a recovering log on any LogDisk. */
export function openRecoveringLogOn(
  disk: LogDisk,
  log: Log,
  clock: Clock,
  { unlock = async () => {}, ...options }: RaftLogOptions = {},
): Promise<RecoveringLog> {
  return openRecoveringLog({
    disk,
    open: () => openLogOn(disk, log, options),
    read: async () => (await recover(disk, log, options.cipher))?.state ?? null,
    unlock,
    segmentBytes: options.segmentBytes ?? SEGMENT_BYTES,
    clock,
    log,
  });
}

/** Opens a log on any LogDisk, for tests and the simulator. */
export async function openLogOn(
  disk: LogDisk,
  log: Log,
  options: RaftLogOptions = {},
): Promise<RaftLog> {
  const { segmentBytes = SEGMENT_BYTES, cipher = null } = options;
  assert(segmentBytes >= 2 * SEGMENT_HEADER_BYTES, "a segment holds more than its header");
  const keyId = cipher?.current.id ?? null;
  const existing = await recover(disk, log, cipher);
  await cipher?.ensureSaved();
  const recovered = existing ?? (await createFirstSegment(disk, segmentBytes, keyId));
  const file = await disk.open(activeSegment(recovered.segments).name);
  try {
    await prepareForWriting(disk, recovered, file);
  } catch (error) {
    await file.close();
    throw error;
  }
  return new SegmentedLog(disk, log, recovered, file, {
    segmentBytes,
    freeMarginBytes: options.freeMarginBytes ?? FREE_MARGIN_BYTES,
    unlock: options.unlock ?? (async () => {}),
    cipher,
    nextTurn: options.nextTurn ?? (async () => {}),
    oldSnapshotsMax: options.oldSnapshotsMax ?? (() => 0),
  });
}

/** Creates the first segment of a new log. */
async function createFirstSegment(
  disk: LogDisk,
  segmentBytes: number,
  keyId: string | null,
): Promise<Recovered> {
  const header = { number: 1, firstRecord: 1, lastIndexBefore: 0, keyId };
  try {
    await disk.create(SPARE_NAME, encodeSegmentHeader(header), segmentBytes);
  } catch (error) {
    // A partial file would only keep the device full.
    await disk.remove(SPARE_NAME);
    throw error;
  }
  await disk.rename(SPARE_NAME, segmentName(1));
  await disk.syncDirectory();
  return {
    state: { hardState: { term: 0, vote: null, commit: 0 }, snapshot: null, entries: [] },
    mark: null,
    lastIndex: 0,
    nextRecord: 1,
    segments: [{ ...header, name: segmentName(1), bytes: segmentBytes }],
    writeOffset: SEGMENT_HEADER_BYTES,
    tornTailBytes: 0,
    headerMissing: false,
    snapshotKeyId: null,
    leftovers: [],
  };
}

/**
 * Prepares a recovered log for writing: writes a missing header, zeroes a torn tail and removes
 * leftover files.
 */
async function prepareForWriting(
  disk: LogDisk,
  recovered: Recovered,
  file: LogFile,
): Promise<void> {
  if (recovered.headerMissing)
    file.write(encodeSegmentHeader(activeSegment(recovered.segments)), 0);
  if (recovered.tornTailBytes > 0)
    file.write(new Uint8Array(recovered.tornTailBytes), recovered.writeOffset);
  // Rewrite the records that were just read, because they may exist only in the page cache. A sync
  // alone is not enough, since the kernel marks pages as clean after a failed sync. Earlier
  // segments were synced before this one was started.
  const { name } = activeSegment(recovered.segments);
  const segmentData = await disk.read(name);
  const startOffset = recovered.headerMissing ? SEGMENT_HEADER_BYTES : 0;
  if (recovered.writeOffset > startOffset)
    file.write(segmentData.subarray(startOffset, recovered.writeOffset), startOffset);
  await file.sync();
  for (const leftover of recovered.leftovers) await disk.remove(leftover);
  await disk.syncDirectory();
}

function activeSegment(segments: readonly Segment[]): Segment {
  return present(segments.at(-1), "the active segment");
}
