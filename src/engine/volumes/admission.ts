/** Decides whether a starting container may mount its volumes: who owns them, and who else writes to them. */

import {
  findLifetimeConflict,
  findOwnerConflict,
} from "../../features/volumes/model/volume-owner.ts";
import { failure } from "../../lib/errors.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import type { Volume } from "../../model/volume.ts";
import { declaredWriters } from "../../model/volume-declarations.ts";
import { hasOneWriter, readOnlyAdvice } from "../../model/volume-writers.ts";

export type StartingContainer = Pick<Container, "id" | "host" | "mounts" | "volumeUse">;

export interface AdmissionOptions {
  readonly containers: () => readonly Container[];
  readonly findVolume: (name: string) => Volume | undefined;
}

export class VolumeAdmission {
  readonly #options: AdmissionOptions;
  /** The containers that count as writers although they may not be running yet. */
  readonly #admittedIds = new Set<string>();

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
   * writer, so that it waits. It is synchronous, so that of two concurrent starts only one passes.
   */
  admit(container: StartingContainer): void {
    const mounts = container.mounts.filter(({ kind }) => kind === "volume");
    for (const mount of mounts) {
      const name = mount.source ?? "";
      const volume = this.#options.findVolume(name);
      const lifetimeId = isWritten(mount) ? container.volumeUse?.lifetimeId : undefined;
      const conflict =
        volume &&
        (findOwnerConflict(mount.volume?.labels ?? {}, volume) ??
          findLifetimeConflict(lifetimeId, volume));
      if (conflict != null) throw failure("failed-precondition", conflict);
      const writer = mount.readOnly ? undefined : this.#findSoleWriter(container, mount, volume);
      if (writer === undefined) continue;
      const rule = `volume ${name} allows one writer`;
      if (container.host === undefined) {
        const other = writer.host === undefined ? "another task" : `container ${writer.name}`;
        throw failure("unavailable", `${rule}; waiting for ${other} on this node to stop`);
      }
      const advice = `stop it first, or ${readOnlyAdvice}`;
      throw failure("conflict", `${rule}, and container ${writer.name} writes to it; ${advice}`);
    }
    if (mounts.length > 0) this.#admittedIds.add(container.id);
  }

  /** Call it when the container has exited, has failed to start or is removed. */
  release(containerId: string): void {
    this.#admittedIds.delete(containerId);
  }

  /** Returns the container that writes to the volume, if the volume allows no second one. */
  #findSoleWriter(
    container: StartingContainer,
    mount: MountPoint,
    volume: Volume | undefined,
  ): Container | undefined {
    const isManaged = typeof volume?.copyId === "string";
    const isWritable = ({ kind, source, readOnly }: MountPoint) =>
      kind === "volume" && source === mount.source && !readOnly;
    return this.#options.containers().find((other) => {
      const otherMount = other.id === container.id ? undefined : other.mounts.find(isWritable);
      if (otherMount === undefined || !this.#isActive(other)) return false;
      // The labels of a managed volume change without new containers, so only its own are current.
      const declared = [mount, otherMount]
        .map((use) => use.volume?.labels ?? {})
        .filter((labels) => !isManaged && declaredWriters(labels) !== null);
      const isExclusive = [container, other].some(({ volumeUse }) => volumeUse?.isExclusive);
      return hasOneWriter(declared.length > 0 ? declared : [volume?.labels ?? {}], isExclusive);
    });
  }

  #isActive({ id, host, state }: Container): boolean {
    if (state === "running") return true;
    // A task's container is not released when it exits, and never starts again.
    return this.#admittedIds.has(id) && (host !== undefined || state === "created");
  }
}

/** Returns true for a named volume that the container writes to, or in which it places files. */
function isWritten({ isAnonymous, readOnly, volume }: MountPoint): boolean {
  const hasFiles = labelText(shoalLabels.volumeFiles, volume?.labels ?? {}) !== undefined;
  return !isAnonymous && (!readOnly || hasFiles);
}
