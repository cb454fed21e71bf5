/** Provides the files of the bind and cache mounts of RUN. */

import { mkdir, mkdtemp, realpath, rename } from "node:fs/promises";
import { join, posix } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { failure } from "../../../lib/errors.ts";
import type { Mount } from "../../../model/task.ts";
import type { RunMount } from "../../../specs/dockerfile/run-mount.ts";
import { computeSourceKeys } from "./copy-selection.ts";
import { findSource } from "./copy-sources.ts";
import type { LayerBuilder } from "./layer-builder.ts";

const copyName = "source";

/** Returns the cache key of the files that a mount starts with, which are inputs of the command. */
export async function computeMountKey(
  layerBuilder: LayerBuilder,
  mount: RunMount,
): Promise<string> {
  if (mount.type !== "bind" && (mount.type !== "cache" || mount.from === null)) return "";
  const { native, run } = layerBuilder.context;
  const source = await findMountSource(layerBuilder, mount);
  return (await computeSourceKeys(native, [source], [], run.signal)).join();
}

/**
 * Appends to `releases` the function to call after the command. As in BuildKit, two mounts with one
 * ID share a cache only if it would start with the same owner, mode and files, whose key is `key`.
 */
export async function openCacheSource(
  layerBuilder: LayerBuilder,
  mount: RunMount,
  key: string,
  releases: (() => void)[],
): Promise<Pick<Mount, "source">> {
  const { cacheMounts, cacheNamespace, run } = layerBuilder.context;
  const { uid, gid, mode, from, source } = mount;
  const name = mount.id || posix.normalize(mount.target).replace(/(?<=.)\/$/, "");
  const isPlain = uid === 0 && gid === 0 && mode === null && from === null && source === "";
  const start = isPlain ? "" : `\0${JSON.stringify([uid, gid, mode, source, key])}`;
  const id = `${cacheNamespace && `${cacheNamespace}/`}${name}${start}`;
  const { path, release } = await cacheMounts.open({ ...mount, id }, run.signal);
  releases.push(release);
  if (from === null) return { source: path };
  // Another build may fill the cache at the same time, and none may see a part of the files.
  const filled = join(path, "filled");
  if ((await resolveWithin(path, "filled")) === null) {
    const { root, path: sourcePath } = await findMountSource(layerBuilder, mount);
    const partial = await mkdtemp(join(path, "partial-"));
    try {
      await copyPath(layerBuilder, root, sourcePath, partial);
      await rename(partial, filled).catch((error: NodeJS.ErrnoException) => {
        if (error.code !== "ENOTEMPTY") throw error;
      });
    } finally {
      await removeTree(partial);
    }
  }
  return { source: join(filled, copyName) };
}

async function findMountSource(layerBuilder: LayerBuilder, { from, source }: RunMount) {
  return await findSource(await layerBuilder.sourceTree(from), posix.join("/", source), source);
}

/** The source exists until the step's roots are closed. */
export async function openBindSource(
  layerBuilder: LayerBuilder,
  mount: RunMount,
  isMapped: boolean,
): Promise<Pick<Mount, "source" | "overlay">> {
  const layers = mount.from === null ? null : await layerBuilder.context.getLayers(mount.from);
  const root =
    layers === null
      ? await layerBuilder.resolveRoot(null, !mount.readOnly)
      : (await layerBuilder.mount(layers)).path;
  const source = await resolveWithin(root, posix.join("/", mount.source));
  if (source === null) throw failure("invalid", `mount source ${mount.source} not found`);
  const isOverlay = mount.from !== null || !mount.readOnly;
  if (!isMapped || !isOverlay) return { source };
  if (layers !== null && mount.readOnly) {
    // An empty top layer gives the root directory the mode that it has in the host's overlay.
    const top = layerBuilder.newStepPath("top");
    await mkdir(top, { mode: 0o755 });
    const overlay = { directory: await realpath(root), layers: [...layers, top] };
    return { source: await realpath(source), overlay };
  }
  // The core maps only read-only overlays, so the command gets a copy.
  const destination = layerBuilder.newStepPath("bind");
  await mkdir(destination);
  await copyPath(layerBuilder, root, source.slice(root.length) || "/", destination);
  return { source: join(destination, copyName) };
}

/** Copies a file or a directory to `copyName` in `destination`. */
async function copyPath(
  { context: { native, run } }: LayerBuilder,
  root: string,
  path: string,
  destination: string,
): Promise<void> {
  const part = { path, name: copyName };
  const { archive } = await packArchive(native, "export", {
    layers: [root],
    upper: null,
    compression: "none",
    part,
  });
  const untilAborted = async function* () {
    for await (const chunk of archive) {
      run.signal.throwIfAborted();
      yield chunk;
    }
  };
  await unpackStream(
    native,
    { digest: null, diffId: null, devices: "make", destination, into: "/" },
    untilAborted(),
  );
}
