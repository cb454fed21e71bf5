/**
 * Mounts image layers as one overlay file system, with a separate directory that collects the
 * changes.
 */
import { mkdir, rm, symlink } from "node:fs/promises";
import { join } from "node:path";
import { mountFileSystem, unmountFileSystem } from "../../io/files/mount.ts";

export interface LayeredRoot {
  readonly path: string;
  /** The overlayfs upper directory, which holds the changes. It is kept after `close`. */
  readonly upper: string;
  close(): Promise<void>;
}

/** Mounts `layers`, lowest first, in `directory`, which must not exist yet. */
export async function mountLayers(
  layers: readonly string[],
  directory: string,
): Promise<LayeredRoot> {
  for (const name of ["", "lower", "upper", "work", "root"]) {
    await mkdir(join(directory, name), { mode: 0o755 });
  }
  // Use short names, because the kernel accepts only 4 KiB of options and an image may have 127
  // layers.
  const names = layers.map((_, index) => `lower/${index}`);
  for (const [index, layer] of layers.entries())
    await symlink(layer, join(directory, "lower", `${index}`));
  const lower = layers.length === 0 ? "lower" : names.toReversed().join(":");
  const options = [`lowerdir=${lower}`, "upperdir=upper", "workdir=work"];
  const target = join(directory, "root");
  await mountFileSystem({ type: "overlay", source: "overlay", target, options }, directory);
  return {
    path: target,
    upper: join(directory, "upper"),
    async close() {
      await unmountFileSystem(target);
      await rm(join(directory, "work"), { recursive: true, force: true });
    },
  };
}
