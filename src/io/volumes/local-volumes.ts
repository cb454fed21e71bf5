/** Marks, seals and replaces the engine's volumes on behalf of the managers. It never deletes data. */
import { lstat, opendir, rename, rmdir, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { VolumeStore } from "../../engine/volumes/volume-store.ts";
import type { Volumes } from "../../engine/volumes/volumes.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import { isVolumeName, type Volume } from "../../model/volume.ts";
import type { HolderAssignment, OldAssignment, ProbeResult } from "../../wire/volumes.ts";
import { sealName } from "../containers/volume-store.ts";
import { setMarker, syncDirectory } from "../files/atomic-files.ts";
import { mountsBelow } from "../files/mount.ts";
import { pathExists } from "../files/own-files.ts";
import type { CopyStore } from "./copy-store.ts";

export interface LocalVolumesOptions {
  readonly volumes: Volumes;
  readonly store: VolumeStore;
  readonly copies: CopyStore;
  readonly clock: Clock;
  readonly log: Log;
}

export class LocalVolumes {
  readonly #options: LocalVolumesOptions;

  constructor(options: LocalVolumesOptions) {
    this.#options = options;
  }

  probe(name: string): Promise<ProbeResult> {
    return this.#withVolume(name, async (volume, users) => {
      if (volume === undefined) return "none";
      if (users.length > 0) return "in-use";
      return (await isEmpty(volume)) ? "empty" : "data";
    });
  }

  hold(assignment: HolderAssignment): Promise<void> {
    const { name, copyId, state, isSealed } = assignment;
    const { store, copies, clock } = this.#options;
    const create = () => {
      const mountpoint = store.getMountpoint(name);
      const created = { createdAt: clock.now(), mountpoint, containerId: null, copyId };
      return store.save({ name, labels: assignment.labels, options: {}, ...created });
    };
    return this.#withVolume(name, async (volume, users) => {
      if (volume?.copyId === copyId) {
        await requireData(volume);
        await setSealed(volume, isSealed);
        return await copies.finishActivation(name);
      }
      if (state === "activating") {
        if (!(await copies.isComplete(copyId))) throw problem("the new copy has vanished");
        if (volume !== undefined) await this.#clearName(volume, users);
        await copies.activate(copyId, name);
        return await copies.finishActivation(name);
      }
      if (volume === undefined) {
        if (state !== "creating") throw problem(`${store.getMountpoint(name)} does not exist`);
        return await create();
      }
      if (state !== "creating" && state !== "adopting") throw problem(otherVolumeText(name));
      if (!isPlainDirectory(volume)) throw problem("it has mount options or a volume driver");
      await requireData(volume);
      // The managers have given up this copy, so it must not come back as the new, empty volume.
      const isLeftOver = assignment.startsEmpty === true && !(await isEmpty(volume));
      if (state === "creating" && (isMarked(volume) || isLeftOver)) {
        await this.#clearName(volume, users);
        return await create();
      }
      await store.save({ ...volume, containerId: null, copyId });
      await setSealed(volume, isSealed);
    });
  }

  verify(name: string, copyId: string): Promise<void> {
    return this.#withVolume(name, async (volume) => {
      if ((await this.#requireCopy(volume, name, copyId)).isSealed !== true) return;
      throw problem("it is sealed for a move");
    });
  }

  /** Returns the directory of the valid copy, for another node to read. */
  openForCopy(
    { name, copyId }: HolderAssignment,
    { mustBeSealed, willMove }: { readonly mustBeSealed: boolean; readonly willMove: boolean },
  ): Promise<string> {
    return this.#withVolume(name, async (found, users) => {
      const volume = await this.#requireCopy(found, name, copyId);
      if (mustBeSealed && volume.isSealed !== true) {
        throw failure("unavailable", "the source node has not sealed the volume; check its disk");
      }
      // The leader stops the tasks, but it does not stop standalone containers.
      if (mustBeSealed && users[0] !== undefined) {
        throw failure("unavailable", `container ${users[0].name} still uses the volume`);
      }
      if (willMove) refuseIfUsed(users.filter(({ host }) => host !== undefined));
      await refuseIfLinked(volume);
      return volume.mountpoint;
    });
  }

  /** Rejects if this node has unrelated data under the name, which an incoming copy would displace. */
  checkNameIsFree(name: string): Promise<void> {
    return this.#withVolume(name, async (volume, users) => {
      if (volume === undefined || isMarked(volume)) return;
      refuseIfUsed(users);
      if (isPlainDirectory(volume) && (await isEmpty(volume))) return;
      throw problem(
        `the target node has another volume named ${name}, which is not empty; remove it there or choose another node`,
      );
    });
  }

  /** Rejects if a new copy could not take the volume's place even after its tasks have stopped. */
  checkReplaceable(name: string): Promise<void> {
    return this.#withVolume(name, async (volume, users) => {
      refuseIfUsed(users.filter(({ host }) => host !== undefined));
      if (volume !== undefined) await refuseIfLinked(volume);
    });
  }

  setAside({ name, copyId, action }: OldAssignment): Promise<void> {
    const { copies, log } = this.#options;
    return this.#withVolume(name, async (volume, users) => {
      if (volume?.copyId !== copyId) return;
      await setSealed(volume, true);
      if (action === "seal") return;
      if (action === "rename") return await this.#clearName(volume, users);
      refuseIfUsed(users);
      await refuseIfLinked(volume);
      await copies.retire(name, copyId);
      const path = copies.directory(copyId);
      log.info({ volume: name, path }, "the volume has moved; its old copy is kept for a day");
    });
  }

  /** Makes a volume an ordinary one, unless its copy is assigned. */
  release(name: string, isAssigned: (copyId: string) => boolean): Promise<void> {
    return this.#withVolume(name, async (volume) => {
      if (volume === undefined || !isMarked(volume) || isAssigned(volume.copyId ?? "")) return;
      // Saving the record would create an empty directory.
      if (!(await pathExists(volume.mountpoint))) return;
      await setSealed(volume, false);
      await this.#options.store.save({ ...volume, copyId: null });
    });
  }

  /** Frees the name of a volume. Its data, if it has any, stays in a volume with another name. */
  async #clearName(volume: Volume, users: readonly Container[]): Promise<void> {
    const { store, log } = this.#options;
    refuseIfUsed(users);
    if (!isPlainDirectory(volume)) throw problem(otherVolumeText(volume.name));
    await refuseIfLinked(volume);
    const hasData = await rmdir(volume.mountpoint).then(
      () => false,
      (error: NodeJS.ErrnoException) => error.code !== "ENOENT",
    );
    if (!hasData) return await store.remove(volume);
    const suffix = (volume.copyId ?? this.#options.clock.now().toString(36)).slice(0, 8);
    const name = `${volume.name.slice(0, 230)}-replaced-${suffix}`;
    const directory = dirname(volume.mountpoint);
    await this.#withVolume(name, async () => {
      await rename(directory, join(dirname(directory), name));
      await syncDirectory(dirname(directory));
      const location = { name, mountpoint: store.getMountpoint(name) };
      await setSealed({ ...volume, ...location }, false);
      await store.save({ ...volume, ...location, labels: {}, copyId: null });
    });
    log.warn({ volume: volume.name, keptAs: name }, "a replaced copy of a volume was renamed");
  }

  async #requireCopy(volume: Volume | undefined, name: string, copyId: string): Promise<Volume> {
    const { store } = this.#options;
    if (volume === undefined) throw problem(`${store.getMountpoint(name)} does not exist`);
    if (volume.copyId !== copyId) throw problem(otherVolumeText(name));
    await requireData(volume);
    return volume;
  }

  async #withVolume<T>(
    name: string,
    operation: (volume: Volume | undefined, users: readonly Container[]) => Promise<T>,
  ): Promise<T> {
    if (!isVolumeName(name)) throw failure("invalid", `invalid volume name ${name}`);
    return await this.#options.volumes.withLock(name, operation);
  }
}

/** Returns true if the volume is, or was, the valid copy of a managed volume. */
export function isMarked({ copyId }: Volume): boolean {
  return typeof copyId === "string";
}

export function isPlainDirectory(volume: Volume): boolean {
  return Object.keys(volume.options).length === 0;
}

async function setSealed(volume: Volume, isSealed: boolean): Promise<void> {
  if ((volume.isSealed === true) === isSealed) return;
  await setMarker(join(dirname(volume.mountpoint), sealName), isSealed);
}

async function requireData({ mountpoint }: Volume): Promise<void> {
  const stats = await stat(mountpoint).catch(() => null);
  if (stats?.isDirectory() !== true) throw problem(`${mountpoint} does not exist`);
}

async function isEmpty(volume: Volume): Promise<boolean> {
  if (!isPlainDirectory(volume)) return false;
  if (!(await pathExists(volume.mountpoint))) return true;
  const directory = await opendir(volume.mountpoint);
  try {
    return (await directory.read()) === null;
  } finally {
    await directory.close();
  }
}

function refuseIfUsed(users: readonly Container[]): void {
  const [container] = users;
  if (container === undefined) return;
  throw problem(`container ${container.name} uses the volume; stop that container`);
}

/** Rejects a volume whose data an operator has put elsewhere, because it cannot be renamed or copied as a whole. */
async function refuseIfLinked({ mountpoint }: Volume): Promise<void> {
  const [mount] = await mountsBelow(dirname(mountpoint), { followsLink: false });
  if (mount !== undefined) throw problem(`a file system is mounted at ${mount.point}`);
  for (const path of [dirname(mountpoint), mountpoint]) {
    const stats = await lstat(path).catch(() => null);
    if (stats?.isSymbolicLink() === true) throw problem(`${path} is a symbolic link`);
  }
}

function otherVolumeText(name: string): string {
  return `the volume ${name} on this node is not the copy that the managers recorded`;
}

function problem(text: string): ShoalError {
  return failure("failed-precondition", text);
}
