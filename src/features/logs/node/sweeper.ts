/** Compresses and removes archived files. It never touches a file that a container's log still has. */
import type { Clock } from "../../../lib/clock.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { type DiskSpace, diskLevel, diskThresholds } from "../../../model/disk-level.ts";
import type { Garbage } from "../../../model/garbage.ts";
import type { LogAssignment, RemovalReply } from "../../../wire/logs.ts";
import { type ArchivedFile, getDefaultSpace, listEvictions } from "../model/eviction.ts";
import { lowDiskBytesMax } from "../model/limits.ts";
import { createInventory, type LogSelector } from "../model/selector.ts";
import { isCompressed, type LoggedTask } from "../model/task-log.ts";
import type { ListedLog, LogArchive } from "./archive.ts";
import type { StoredLog } from "./stored-log.ts";

/** A smaller file occupies one block anyway. */
const compressedBytesMin = 4_096;
/** A sweep stops compressing after this time, so that a backlog does not delay removals. */
const compressMsMax = 5_000;
/** A directory without files is kept for this long, because its first file may be on its way. */
const emptyMsMax = 600_000;

export interface SweeperOptions {
  readonly archive: LogArchive;
  readonly settings: () => Pick<LogAssignment, "spaceBytes">;
  /** Returns the time before which files have expired. */
  readonly getExpiryMs: () => number;
  readonly isAssigned: (taskId: string) => boolean;
  readonly readSpace: () => Promise<DiskSpace>;
  readonly clock: Clock;
}

interface StoredFile extends ArchivedFile {
  readonly stored: StoredLog;
}

export class Sweeper {
  readonly #options: SweeperOptions;
  readonly #queue = new SerialQueue();
  readonly #emptySince = new WeakMap<StoredLog, number>();

  constructor(options: SweeperOptions) {
    this.#options = options;
  }

  sweep(): Promise<void> {
    return this.#queue.run(async () => {
      const { archive, settings, readSpace, getExpiryMs } = this.#options;
      const logs = await archive.list(() => true, "archived");
      if (logs.length === 0) return;
      try {
        await this.#compress(listFiles(logs));
      } finally {
        const { spaceBytes } = settings();
        const files = listFiles(logs);
        if (files.length > 0) {
          const space = spaceBytes ?? getDefaultSpace((await readSpace()).sizeBytes);
          for (const file of listEvictions(files, space, getExpiryMs())) {
            await file.stored.remove(file.segment);
          }
        }
        await this.#discardEmpty(logs, emptyMsMax);
      }
    });
  }

  /** Removes the archived files of the selected tasks, and the copies. */
  remove(selector: LogSelector, isSelected: (task: LoggedTask) => boolean): Promise<RemovalReply> {
    return this.#queue.run(async () => {
      const logs = await this.#options.archive.list(isSelected);
      const files = listFiles(logs);
      for (const { stored, segment } of files) await stored.remove(segment);
      await this.#discardEmpty(logs, 0);
      return {
        ...createInventory(selector, logs),
        containers: logs.filter(({ container }) => container !== null).length,
        files: files.length,
        bytes: files.reduce((sum, { segment }) => sum + segment.bytes, 0),
      };
    });
  }

  /** Yields the files that a disk with little space loses. With enough space there are none. */
  async *listGarbage(): AsyncIterable<Garbage & { remove(): Promise<boolean> }> {
    const level = diskLevel(await this.#options.readSpace(), "low");
    if (level === "enough") return;
    const files = listFiles(await this.#options.archive.list(() => true));
    for (const file of listEvictions(files, level === "full" ? 0 : lowDiskBytesMax, 0)) {
      const { stored, segment } = file;
      yield {
        kind: "log",
        name: `${file.serviceName}.${stored.task.id}/${segment.name}`,
        bytes: segment.bytes,
        reason: "an archived log, and the disk is low",
        remove: () => stored.remove(segment).then(() => true),
      };
    }
  }

  /** Takes over the files that garbage collection has removed from a container, if there is room. */
  async afterShortening(taskId: string): Promise<void> {
    const { archive, readSpace } = this.#options;
    const logs = await archive.list(({ id }) => id === taskId);
    for (const { stored } of logs) await stored?.refresh();
    if (diskLevel(await readSpace(), "low") === "enough") return;
    for (const { stored, segment } of listFiles(logs)) await stored.remove(segment);
  }

  async #compress(files: readonly StoredFile[]): Promise<void> {
    const endsAt = performance.now() + compressMsMax;
    for (const { stored, segment } of files) {
      if (stored.isCopy || isCompressed(segment.name)) continue;
      if (segment.bytes === 0) await stored.remove(segment);
      if (segment.bytes <= compressedBytesMin || performance.now() > endsAt) continue;
      // The second form of the file must not take the space that running containers need.
      const { sizeBytes, availableBytes } = await this.#options.readSpace();
      if (availableBytes - segment.bytes < diskThresholds(sizeBytes).fullBelow) continue;
      await stored.compress(segment);
    }
  }

  async #discardEmpty(logs: readonly ListedLog[], copyWaitMs: number): Promise<void> {
    const { archive, isAssigned, clock } = this.#options;
    for (const { stored, container } of logs) {
      if (stored === null || stored.segments.length > 0 || container !== null) continue;
      const since = this.#emptySince.get(stored) ?? clock.now();
      this.#emptySince.set(stored, since);
      if (stored.isCopy ? clock.now() - since < copyWaitMs : isAssigned(stored.task.id)) continue;
      await archive.discard(stored);
    }
  }
}

function listFiles(logs: readonly ListedLog[]): readonly StoredFile[] {
  return logs.flatMap(
    ({ stored, task: { serviceName } }) =>
      stored?.segments
        .filter(({ isArchived }) => isArchived)
        .map((segment) => ({ stored, segment, serviceName })) ?? [],
  );
}
