/** A backup repository in memory. It selects and expires snapshots with the production rules. */

import type { BackupRequest } from "../../src/features/volumes/backup/backup-store.ts";
import { findExpiredSnapshots } from "../../src/features/volumes/model/backup-expiry.ts";
import { isRemovableSnapshot } from "../../src/features/volumes/model/backup-owner.ts";
import {
  type BackupSnapshot,
  sortSnapshots,
} from "../../src/features/volumes/model/backup-snapshot.ts";
import { readSnapshot, writeOriginTags } from "../../src/features/volumes/model/backup-tags.ts";
import type { InstantMs } from "../../src/lib/clock.ts";
import { failure } from "../../src/lib/errors.ts";
import type { Random } from "../../src/lib/random.ts";
import type { DataFile } from "../site.ts";
import type { Tree } from "./layers.ts";

/** The content of a volume, as the lines of its files. */
export interface Files extends Readonly<Record<DataFile, string[]>> {
  /** The other files of a project's volume. */
  others?: Tree;
}

export const copyFiles = ({ rows, writers, others }: Files): Files => ({
  ...(others && { others }),
  rows: [...rows],
  writers: [...writers],
});
export const measureFiles = ({ rows, writers, others = {} }: Files): number =>
  rows.length + writers.length + Object.keys(others).length;

interface StreamSnapshot {
  readonly id: string;
  readonly time: string;
  readonly tags: readonly string[];
  readonly content: Uint8Array;
}

export class SimRepository {
  /** The snapshots of the swarm's state and images, by their IDs. */
  readonly streams: Map<string, StreamSnapshot> = new Map();
  readonly #random: Random;
  #entries: {
    readonly volume: string;
    readonly snapshot: BackupSnapshot;
    readonly files: Files;
  }[] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  list(volumeName: string): readonly BackupSnapshot[] {
    const entries = this.#entries.filter(({ volume }) => volume === volumeName);
    return sortSnapshots(entries.map(({ snapshot }) => snapshot));
  }

  /** Returns the snapshots of all volumes, by name. */
  listAll(): ReadonlyMap<string, readonly BackupSnapshot[]> {
    return new Map(this.#entries.map(({ volume }) => [volume, this.list(volume)]));
  }

  drawId(): string {
    return Array.from({ length: 64 }, () => this.#random.below(16).toString(16)).join("");
  }

  add(
    { volumeName, owner, mode, retention }: BackupRequest,
    files: Files,
    now: InstantMs,
  ): BackupSnapshot {
    if (typeof owner === "string") throw new Error("the simulated leader runs this release");
    const id = this.drawId();
    const tags = [
      ...writeOriginTags(owner, this.list(volumeName)),
      `shoal-mode=${mode}`,
      `shoal-size=${measureFiles(files)}`,
    ];
    // A timer can leave the virtual clock between two milliseconds, where no real snapshot's time is.
    const snapshot = readSnapshot(id, Math.floor(now) as InstantMs, tags);
    this.#entries.push({ volume: volumeName, snapshot, files });
    const own = this.list(volumeName).filter((other) => isRemovableSnapshot(other, owner));
    const expired = retention === null ? [] : findExpiredSnapshots(own, retention, now);
    this.#entries = this.#entries.filter(
      (entry) => entry.snapshot === snapshot || !expired.includes(entry.snapshot),
    );
    return snapshot;
  }

  read({ id }: BackupSnapshot): Files {
    const entry = this.#entries.find(({ snapshot }) => snapshot.id === id);
    if (entry === undefined) throw failure("not-found", `the repository has no snapshot ${id}`);
    return copyFiles(entry.files);
  }
}
