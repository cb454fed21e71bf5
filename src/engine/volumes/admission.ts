/** Decides whether a starting container may mount its volumes: who owns them, and who else writes to them. */

import {
  findLifetimeConflict,
  findOwnerConflict,
} from "../../features/volumes/model/volume-owner.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { MountPoint } from "../../model/container.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import type { Labels } from "../../model/stored.ts";
import { WaitError } from "../../model/task-reason.ts";
import type { Volume } from "../../model/volume.ts";
import { declaredWriters } from "../../model/volume-declarations.ts";
import { hasOneWriter, readOnlyAdvice, writtenMounts } from "../../model/volume-writers.ts";
import { toDataPath } from "../../model/written-data.ts";
import {
  type DataContent,
  databaseDepthMax,
  inspectData,
  type ListDirectory,
} from "./database-files.ts";
import {
  declaresVolume,
  findDatabaseConflict,
  findPredecessorConflict,
  isCompanion,
  runSameProgram,
  type Sharing,
  type Writer,
} from "./second-writer.ts";

export interface AdmissionOptions {
  readonly containers: () => readonly Writer[];
  readonly findVolume: (name: string) => Volume | undefined;
  readonly listDirectory: ListDirectory;
  readonly now: () => InstantMs;
}

type WaitForMount = (mount: MountPoint, read: () => Promise<DataContent>) => Promise<DataContent>;
type WriterListener = (volumeName: string, releasedId: string | null) => void;
type LabeledSharing = Sharing & {
  readonly labelSets: readonly Labels[];
  readonly isApart: boolean;
};

export class VolumeAdmission {
  readonly #options: AdmissionOptions;
  /** The containers that count as writers although they may not be running yet. */
  readonly #admittedIds = new Set<string>();
  readonly #listeners = new Set<WriterListener>();

  constructor(options: AdmissionOptions) {
    this.#options = options;
  }

  /**
   * Call it after the containers have been loaded. A task's container starts without another check.
   * One that the core does not have is released when the engine discards its record.
   */
  open(): void {
    for (const { id, host, state } of this.#options.containers()) {
      if (host === undefined && state === "created") this.#admittedIds.add(id);
    }
  }

  /**
   * Throws unless the container may mount all of its volumes. A task gets "unavailable" for another
   * writer, so that it waits. The last check and the admission are one synchronous step, so that of
   * two concurrent starts only one passes. `waitFor` reports a file system that is slow to respond.
   */
  async admit(container: Writer, waitFor: WaitForMount = (_mount, read) => read()): Promise<void> {
    this.#checkOwners(container);
    const contents = new Map<string, DataContent>();
    for (;;) {
      const doubtful = this.#listSharings(container).filter((one) => this.#needsInspection(one));
      const unread = doubtful.find((one) => !contents.has(this.#getPath(one.mount)));
      if (unread !== undefined) {
        const content = await waitFor(unread.mount, () => this.#inspect(unread));
        contents.set(this.#getPath(unread.mount), content);
        continue;
      }
      // The error names the server, and not a backup tool beside it.
      const rank = ({ holder }: Sharing) => (runSameProgram(container, holder) ? 0 : 1);
      doubtful.sort((a, b) => rank(a) - rank(b));
      const conflicts = doubtful.flatMap((one) => {
        const content = contents.get(this.#getPath(one.mount)) as DataContent;
        return findDatabaseConflict(one, content, this.#options.now()) ?? [];
      });
      // The managers stop the task's own predecessor, which helps only if nothing else is in the way.
      const conflict = conflicts.find((error) => !isOwnPredecessor(error)) ?? conflicts[0];
      if (conflict !== undefined) throw conflict;
      if (container.mounts.length > 0) this.#admittedIds.add(container.id);
      this.#notify(container, null);
      return;
    }
  }

  /** Call it when the container has exited, has failed to start or is removed. */
  release(container: Pick<Writer, "id" | "mounts">): void {
    this.#admittedIds.delete(container.id);
    this.#notify(container, container.id);
  }

  /**
   * Calls `listener` when a volume gains or loses a writer. The record of a released container can
   * still say that it runs. Returns a function that unsubscribes.
   */
  onChange(listener: WriterListener): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  listWriters(volumeName: string): readonly Writer[] {
    return this.#options
      .containers()
      .filter(
        (one) => this.#isActive(one) && one.mounts.some((mount) => getData(mount) === volumeName),
      );
  }

  /** Returns the warning for a task that shares a volume with a standalone container, or null. */
  describeSharing(container: Writer): string | null {
    const shared = this.#listSharings(container).find(
      ({ holder, mount, labelSets }) =>
        holder.host !== undefined && mount.kind === "volume" && !allowsMany(labelSets),
    );
    if (shared === undefined) return null;
    return `container ${shared.holder.name} also writes to volume ${shared.mount.source}`;
  }

  /** Returns the name of the database server whose files a mounted volume has, or null. */
  async findDatabase({ mountpoint }: Volume): Promise<string | null> {
    return (await inspectData(this.#options.listDirectory, mountpoint, databaseDepthMax)).database;
  }

  #notify({ mounts }: Pick<Writer, "mounts">, releasedId: string | null): void {
    for (const { source } of writtenMounts({ mounts })) {
      for (const listener of this.#listeners) listener(source, releasedId);
    }
  }

  #checkOwners({ mounts, volumeUse }: Writer): void {
    for (const mount of mounts.filter(({ kind }) => kind === "volume")) {
      const volume = this.#options.findVolume(mount.source ?? "");
      const lifetimeId = isWritten(mount) ? volumeUse?.lifetimeId : undefined;
      const conflict =
        volume &&
        (findOwnerConflict(mount.volume?.labels ?? {}, volume) ??
          findLifetimeConflict(lifetimeId, volume));
      if (conflict != null) throw failure("failed-precondition", conflict);
    }
  }

  /** Returns true if only the files can decide. Throws if the labels already rule the newcomer out. */
  #needsInspection(sharing: LabeledSharing): boolean {
    const { newcomer, holder, mount, labelSets } = sharing;
    const isExclusive = [newcomer, holder].some(({ volumeUse }) => volumeUse?.isExclusive);
    if (mount.kind === "volume" && hasOneWriter(labelSets, isExclusive)) {
      throw describeSoleWriter(sharing);
    }
    if (allowsMany(labelSets) || sharing.isApart) return false;
    const conflict = findPredecessorConflict(sharing);
    if (conflict !== null) throw conflict;
    return !isCompanion(sharing, this.#options.containers());
  }

  #listSharings(newcomer: Writer): readonly LabeledSharing[] {
    const written = newcomer.mounts.filter((mount) => getData(mount) !== null);
    if (written.length === 0) return [];
    const others = this.#options
      .containers()
      .filter((other) => other.id !== newcomer.id && this.#isActive(other));
    return written.flatMap((own) => {
      const volume = own.kind === "volume" ? this.#options.findVolume(own.source ?? "") : undefined;
      const isManaged = typeof volume?.copyId === "string";
      const data = getData(own);
      return others.flatMap((holder) => {
        const mount = holder.mounts.find((one) => getData(one) === data);
        if (mount === undefined) return [];
        // The labels of a managed volume change without new containers, so only its own are current.
        const declared = [own, mount]
          .map((use) => use.volume?.labels ?? {})
          .filter((labels) => !isManaged && declaredWriters(labels) !== null);
        const labelSets = declared.length > 0 ? declared : [volume?.labels ?? {}];
        return { newcomer, holder, mount, isManaged, labelSets, isApart: areApart(own, mount) };
      });
    });
  }

  /** A directory of the host often has a database below it that its containers do not use. */
  #inspect({ holder, mount }: Sharing): Promise<DataContent> {
    const isDeep = mount.kind === "volume" || declaresVolume(holder, mount);
    const { listDirectory } = this.#options;
    return inspectData(listDirectory, this.#getPath(mount), isDeep ? databaseDepthMax : 0);
  }

  #getPath({ kind, source, volume, hostPath }: MountPoint): string {
    if (kind !== "volume") return source ?? "";
    const root = this.#options.findVolume(source ?? "")?.mountpoint || hostPath;
    return volume?.subpath ? `${root}/${volume.subpath}` : `${root}`;
  }

  #isActive({ id, host, state }: Writer): boolean {
    if (state === "running") return true;
    // A task's container is not released when it exits, and never starts again.
    return this.#admittedIds.has(id) && (host !== undefined || state === "created");
  }
}

/** Returns the name of the volume or the host path that the mount writes to, or null. */
function getData({ kind, source, readOnly }: MountPoint): string | null {
  if (readOnly || source === null) return null;
  return kind === "volume" ? source : kind === "bind" ? toDataPath(source) : null;
}

/** Returns true for two subpaths of a volume of which neither contains the other. */
function areApart(a: MountPoint, b: MountPoint): boolean {
  const getPart = ({ volume }: MountPoint) => (volume?.subpath ? `${volume.subpath}/` : "");
  return !getPart(a).startsWith(getPart(b)) && !getPart(b).startsWith(getPart(a));
}

function allowsMany(labelSets: readonly Labels[]): boolean {
  return labelSets.some((labels) => declaredWriters(labels) === "many");
}

function isOwnPredecessor(error: ShoalError): boolean {
  return error instanceof WaitError && error.taskError.reason?.kind === "replaces-writer";
}

function describeSoleWriter({ newcomer, holder, mount }: Sharing): ShoalError {
  const rule = `volume ${mount.source} allows one writer`;
  if (newcomer.host === undefined) {
    const other = holder.host === undefined ? "another task" : `container ${holder.name}`;
    return failure("unavailable", `${rule}; waiting for ${other} on this node to stop`);
  }
  const advice = `stop it first, or ${readOnlyAdvice}`;
  return failure("conflict", `${rule}, and container ${holder.name} writes to it; ${advice}`);
}

/** Returns true for a named volume that the container writes to, or in which it places files. */
function isWritten({ isAnonymous, readOnly, volume }: MountPoint): boolean {
  const hasFiles = labelText(shoalLabels.volumeFiles, volume?.labels ?? {}) !== undefined;
  return !isAnonymous && (!readOnly || hasFiles);
}
