/**
 * Mounts images read-only on the host, as the sources of containers' image mounts. A container binds
 * the source when it is created, and does not need the host's mount afterwards.
 */
import { mkdir, readdir, realpath, rmdir, symlink, unlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { detachAllBelow, mountFileSystem } from "../../../io/files/mount.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { volumeSubpath } from "./volume-store.ts";

export interface MountedImage {
  /** The image's name, for errors. */
  readonly name: string;
  /** The image's layers, lowest first. */
  readonly layers: readonly string[];
  /** The path within the image to mount. Empty means its root. */
  readonly subpath: string;
}

/**
 * An overlay without a writable layer needs two directories, and an image may have no layer. They
 * are never removed, because an overlay with a removed directory lists nothing.
 */
const emptyLayers = ["empty0", "empty1"];

/** Mounts the image in a new subdirectory of `directory`, and returns the paths of its root and its subpath. */
export async function mountImage(
  directory: string,
  image: MountedImage,
  selinuxLabel?: string,
): Promise<{ readonly directory: string; readonly source: string }> {
  await makeDirectories(directory, 0o700);
  const base = join(directory, String((await readdir(directory)).length));
  for (const name of ["", "root"]) await mkdir(join(base, name));
  // Use short symlink names, because all mount options must fit in one memory page.
  const fillers = emptyLayers
    .slice(image.layers.length)
    .map((name) => join(dirname(directory), name));
  for (const filler of fillers) await makeDirectories(filler, 0o755);
  const layers = [...image.layers.toReversed(), ...fillers];
  for (const [index, layer] of layers.entries()) await symlink(layer, join(base, String(index)));
  const lower = [...layers.keys()].join(":");
  const target = join(base, "root");
  const options = [`lowerdir=${lower}`, "ro", "private"];
  if (selinuxLabel !== undefined) options.push(`context="${selinuxLabel}"`);
  await mountFileSystem({ type: "overlay", source: "overlay", target, options }, base);
  const source = await volumeSubpath(target, image.subpath).catch((error: unknown) => {
    if (!(error instanceof ShoalError)) throw error;
    const reason =
      error.code === "not-found" ? "no such file or directory" : "a symbolic link leaves the image";
    const message = `cannot access path ${image.subpath} in image ${image.name}: ${reason}`;
    throw failure("invalid", message, error);
  });
  return { directory: await realpath(target), source: await realpath(source) };
}

/** Unmounts the images in `directory` and removes it. It deletes only links and empty directories. */
export async function unmountImages(directory: string): Promise<void> {
  const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT") return null;
    throw error;
  });
  if (names === null) return;
  await detachAllBelow(directory);
  for (const base of names.map((name) => join(directory, name))) {
    for (const entry of await readdir(base, { withFileTypes: true })) {
      await (entry.isSymbolicLink() ? unlink : rmdir)(join(base, entry.name));
    }
    await rmdir(base);
  }
  await rmdir(directory);
}
