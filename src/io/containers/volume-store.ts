/** Volumes under DATA_ROOT/volumes/NAME: the record `volume.json`, and the content in `_data`. */
import { chmod, lstat, mkdir, realpath, rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { VolumeStore } from "../../engine/volumes/volume-store.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { isVolumeName, type Volume } from "../../model/volume.ts";
import { readJson } from "../files/atomic-files.ts";
import { bytesBelow } from "../files/bytes-below.ts";
import { readChecked, writeChecked } from "../files/checked-json.ts";
import { unmountAllBelow } from "../files/mount.ts";
import { entriesOf, isPresent } from "../files/own-files.ts";
import { refuseIfMounted, removeIfEmpty, removeTree } from "../files/remove-tree.ts";
import { fillVolume, imageMountName } from "./volume-fill.ts";
import { VolumeMounts } from "./volume-mounts.ts";

const recordName = "volume.json";
/** The record is renamed to this while the volume is removed, so that a removal is finished after a crash. */
const removalName = "volume.removing";
/** The files beside `_data` that belong to a volume; `opts.json` holds the options of a volume from dockerd. */
const ownFile = /^(?:volume\.json(?:\.tmp-\d+)?|filling(?:-\d+)?|opts\.json)$/;
/** Data roots of format 2 renamed the whole directory for a removal. */
const removedPrefix = ".removed-";

/** Volumes in `dataRoot`. */
export function createVolumeStore(dataRoot: string): VolumeStore {
  const root = join(dataRoot, "volumes");
  const mountpointOf = (name: string) => join(root, name, "_data");
  const mounts = new VolumeMounts();

  /** Returns null for an entry that is not a volume. */
  async function read(name: string): Promise<Volume | null> {
    if (!isVolumeName(name)) return null;
    const directory = join(root, name);
    const entries = await entriesOf(directory);
    const place = { name, mountpoint: mountpointOf(name) };
    if (entries.includes(recordName)) {
      const record = (await readChecked(join(directory, recordName))) as Omit<
        Volume,
        "containerId"
      >;
      return { containerId: null, ...record, ...place };
    }
    if (!entries.includes("_data") || entries.includes(removalName)) return null;
    return await adopt(directory, place);
  }

  /** Finishes what a crash interrupted. */
  async function cleanUp(name: string): Promise<void> {
    const path = join(root, name);
    if (imageMountName.test(name)) {
      await unmountAllBelow(path);
      await removeTree(path);
    } else if (name.startsWith(removedPrefix)) {
      const entries = await entriesOf(path);
      if (entries.every((entry) => entry === "_data" || ownFile.test(entry))) {
        await removeTree(path);
      }
    } else if (await isPresent(join(path, removalName))) {
      if (!(await isPresent(join(path, recordName)))) await removeContent(path);
    }
  }

  return {
    getMountpoint: mountpointOf,
    async load() {
      await mkdir(root, { recursive: true, mode: 0o701 });
      // A leftover that cannot be removed is reported as foreign below; it must not stop the daemon.
      for (const name of await entriesOf(root)) await cleanUp(name).catch(() => {});
      const volumes: Volume[] = [];
      const foreign: string[] = [];
      for (const name of await entriesOf(root)) {
        const volume = await read(name);
        if (volume === null) foreign.push(join(root, name));
        else volumes.push(volume);
      }
      return { volumes, foreign };
    },
    async save(volume) {
      const directory = join(root, volume.name);
      const made = await mkdir(volume.mountpoint, { recursive: true });
      // The modes do not depend on the umask.
      if (made !== undefined) await chmod(volume.mountpoint, 0o755);
      if (made !== undefined && made !== volume.mountpoint) await chmod(directory, 0o701);
      try {
        await rm(join(directory, removalName), { force: true });
        await writeChecked(join(directory, recordName), volume);
      } catch (error) {
        if (made !== undefined) await removeIfEmpty(volume.mountpoint);
        if (made !== undefined) await removeIfEmpty(directory);
        throw error;
      }
    },
    async remove(volume) {
      const directory = join(root, volume.name);
      await mounts.unmount(volume);
      await refuseIfMounted(directory);
      const found = await lstat(directory).catch(() => null);
      // The target of a link belongs to the operator who made the link.
      if (found === null || found.isSymbolicLink()) return await rm(directory, { force: true });
      const [record, removal] = [join(directory, recordName), join(directory, removalName)];
      if (!(await isPresent(record))) await writeChecked(record, volume);
      await rename(record, removal);
      try {
        await removeContent(directory);
      } catch (error) {
        // The volume stays listed and may be used again, so the next start must not remove it.
        await rename(removal, record);
        throw error;
      }
    },
    mount: (volume) => mounts.mount(volume),
    unmount: (volume) => mounts.unmount(volume),
    fill: (volume, request) => fillVolume(root, volume.name, request),
    pathWithin: ({ mountpoint }, subpath) => volumeSubpath(mountpoint, subpath),
    bytes: ({ mountpoint }) => bytesBelow(mountpoint),
  };
}

/** Resolves a subpath of a volume. Throws in dockerd's words: "not-found" when it is missing, "invalid" when a link leads out. */
export async function volumeSubpath(mountpoint: string, subpath: string): Promise<string> {
  const base = await realpath(mountpoint);
  const path = join(base, subpath);
  const real = await realpath(path).catch((error: NodeJS.ErrnoException) => {
    const reason = error.code === "ENOENT" ? "no such file or directory" : errorMessage(error);
    throw failure("not-found", `cannot access path ${path}: lstat ${path}: ${reason}`, error);
  });
  if (real === base || real.startsWith(`${base}/`)) return real;
  throw failure(
    "invalid",
    `path concatenation escapes the base directory, base: ${base}, subpath: ${subpath}`,
  );
}

/** Describes a volume that was copied in without a record, such as one from dockerd. Nothing is written. */
async function adopt(
  directory: string,
  place: Pick<Volume, "name" | "mountpoint">,
): Promise<Volume | null> {
  try {
    const saved = ((await readJson(join(directory, "opts.json"))) ?? {}) as Record<string, unknown>;
    const given = { type: saved["MountType"], device: saved["MountDevice"], o: saved["MountOpts"] };
    const options = Object.entries(given).filter(
      (option): option is [string, string] => typeof option[1] === "string" && option[1] !== "",
    );
    if (!(await stat(place.mountpoint)).isDirectory()) return null;
    const createdAt = Math.floor((await stat(directory)).mtimeMs) as InstantMs;
    const spec = { labels: {}, options: Object.fromEntries(options) };
    return { ...place, ...spec, createdAt, containerId: null };
  } catch {
    // Its options are unreadable or `_data` is a dangling link, so it would not have the content that its owner expects.
    return null;
  }
}

/** Removes a volume's content and own files, the removal marker last. Any other file stays, and with it the directory. */
async function removeContent(directory: string): Promise<void> {
  await removeTree(join(directory, "_data"));
  for (const name of await entriesOf(directory)) {
    if (ownFile.test(name)) await rm(join(directory, name), { recursive: true });
  }
  await rm(join(directory, removalName));
  await removeIfEmpty(directory);
}
