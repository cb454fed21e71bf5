/** Creates the directories of WORKDIR and VOLUME, and the destinations of copies. */
import { chmod, chown, lstat, mkdir } from "node:fs/promises";
import { join } from "node:path";
import { followWithin } from "../../../io/files/link-free-path.ts";
import { failure } from "../../../lib/errors.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import { afterStep, type StageState } from "../../../specs/dockerfile/stage-state.ts";
import type { LayerBuilder } from "./layer-builder.ts";
import { type Owner, resolveOwner } from "./owners.ts";

/** Creates any missing directories that an instruction names. Only VOLUME may name a file. */
export async function createDirectories(
  layerBuilder: LayerBuilder,
  state: StageState,
  kind: "workdir" | "volume",
  text: string,
): Promise<StageState> {
  const { workingDir, volumes, user: imageUser } = state.file.config;
  const [paths, user] = kind === "workdir" ? [[workingDir], imageUser] : [volumes, ""];
  const create = kind === "workdir" ? ensureDirectory : tryCreateDirectory;
  const { context } = layerBuilder;
  const key = layerBuilder.computeKey(state, ["directories", paths, user]);
  const layer = await layerBuilder.getOrBuild(key, text, async () => {
    const layers = context.work.layerDirectories(state.file.diffIds);
    const owner = await resolveOwner(context, user, layers);
    const root = await layerBuilder.mount(layers);
    try {
      for (const path of paths) await create(root.path, resolvePath("/", path), owner);
    } finally {
      await layerBuilder.close(root);
    }
    return root.upper;
  });
  return afterStep(state, text, state.file.config, layer);
}

/**
 * Creates the directory `path` and any missing parents under the root. Returns its host path with
 * symlinks resolved. A dangling symlink gets its target.
 */
export async function ensureDirectory(
  root: string,
  path: string,
  owner: Owner | null,
  mode = 0o755,
): Promise<string> {
  const result = await tryCreateDirectory(root, path, owner, mode);
  if ("directory" in result) return result.directory;
  throw failure("invalid", `cannot copy to non-directory: ${result.obstacle}`);
}

/** Like `ensureDirectory`, but returns the path of a file that is in the way. */
async function tryCreateDirectory(
  root: string,
  path: string,
  owner: Owner | null,
  mode = 0o755,
): Promise<{ readonly directory: string } | { readonly obstacle: string }> {
  const { resolved } = await followWithin(root, path);
  let directory = root;
  for (const part of resolved.slice(root.length).split("/").filter(Boolean)) {
    directory = join(directory, part);
    const stats = await lstat(directory).catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return null;
      throw error;
    });
    if (stats?.isDirectory()) continue;
    // A symlink that remains here is not followed, because it could lead out of the root.
    if (stats !== null) return { obstacle: directory.slice(root.length) };
    await mkdir(directory);
    // Below a directory with the setgid bit, a new one has that bit and its group.
    await chmod(directory, mode | ((await lstat(directory)).mode & 0o2000));
    if (owner !== null) await chown(directory, owner.uid, owner.gid);
  }
  return { directory };
}
