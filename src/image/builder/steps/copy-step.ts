/**
 * Copies the files of COPY and ADD into a root filesystem, applying the requested owners and modes.
 */

import { chmod, chown, lstat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { followWithin, resolveWithin } from "../../../io/files/link-free-path.ts";
import { unpackStream } from "../../../io/native/archives.ts";
import { rewriteArchive } from "../../../io/tar/tar-entries.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import { parseMode } from "../../../specs/dockerfile/file-mode.ts";
import { readSource, toRelative } from "./copy-selection.ts";
import type { CopySource } from "./copy-sources.ts";
import { ensureDirectory } from "./directories.ts";
import { extractArchive, isArchive } from "./extract-archive.ts";
import type { LayerBuilder } from "./layer-builder.ts";
import type { Owner } from "./owners.ts";

export interface CopyStep {
  readonly sources: readonly CopySource[];
  /** The absolute destination path. A trailing slash denotes a directory. */
  readonly target: string;
  /** The `--chown` owner. If null, files are owned by root unless the source keeps its owners. */
  readonly owner: Owner | null;
  /** The value of `--chmod`, or empty. */
  readonly mode: string;
  readonly exclude: readonly string[];
}

/** Resolves the target to an absolute path, preserving a trailing slash. */
export function resolveTarget(directory: string, target: string): string {
  const path = resolvePath(directory, target);
  return /(^|\/)\.?$/.test(target) && path !== "/" ? `${path}/` : path;
}

/** Copies the sources into a mounted root filesystem. */
export async function copyInto(
  layerBuilder: LayerBuilder,
  root: string,
  step: CopyStep,
): Promise<void> {
  const { native, rules, run } = layerBuilder.context;
  const { target, owner, mode, exclude } = step;
  for (const source of step.sources) {
    run.signal.throwIfAborted();
    if (source.unpacks && (await isArchive(native, source, layerBuilder.newStepPath("probe")))) {
      if (mode !== "" || exclude.length > 0)
        await run.report.warn(`--chmod and --exclude do not apply to the archive ${source.name}`);
      const filesOwner = rules.archiveOwners === "changed" ? owner : null;
      const into = (await ensureDirectory(root, target, filesOwner)).slice(root.length) || "/";
      await extractArchive(native, source, { destination: root, into }, filesOwner, run.signal);
    } else await copySource(layerBuilder, root, step, source);
  }
}

async function copySource(
  { context: { native, run } }: LayerBuilder,
  root: string,
  { target, owner, mode: modeText, exclude }: CopyStep,
  source: CopySource,
): Promise<void> {
  const changeMode = modeText === "" ? null : parseMode(modeText);
  // The directories that lead to the destination get an octal mode too.
  const directoryMode = /^\d+$/.test(modeText) ? Number.parseInt(modeText, 8) & 0o777 : 0o755;
  const { parent, name } = source.isDirectory
    ? { parent: target, name: "" }
    : await resolveFileDestination(root, target, source.name);
  const isCopiedItself =
    source.isRepository && !target.endsWith("/") && !(await followWithin(root, target)).exists;
  const directory = await ensureDirectory(root, parent, owner, directoryMode);
  if (isCopiedItself) {
    await chown(directory, owner?.uid ?? 0, owner?.gid ?? 0);
    await chmod(directory, changeMode?.(0o755, true) ?? 0o755);
  }
  const into = directory.slice(root.length) || "/";
  /** The directories that only lead to selected files keep their owners if they exist. */
  const existingOwners = new Map<string, Owner>();
  const noteParent = async (path: string) => {
    const existing = await resolveWithin(root, join(into, path));
    if (existing === null) return;
    const { uid, gid } = await lstat(existing);
    existingOwners.set(path, { uid, gid });
  };
  const archive = await readSource(native, { ...source, name }, exclude, noteParent);
  const rewritten = rewriteArchive(archive, ({ path, kind, mode, uid, gid }) => {
    run.signal.throwIfAborted();
    const existingOwner = kind === "5" ? existingOwners.get(toRelative(path)) : undefined;
    if (existingOwner !== undefined) return { ...existingOwner, mode };
    return {
      ...(owner ?? (source.keepsOwner ? { uid, gid } : { uid: 0, gid: 0 })),
      mode: kind === "2" ? mode : (changeMode?.(mode, kind === "5") ?? mode),
    };
  });
  const fields = { digest: null, diffId: null, devices: "make", destination: root, into } as const;
  await unpackStream(native, fields, rewritten);
}

/**
 * Returns the destination of a file: inside the target if that is a directory, otherwise the target
 * path itself. If the target is a symlink, it is the path that the link points to.
 */
async function resolveFileDestination(root: string, target: string, name: string) {
  const { resolved, exists } = await followWithin(root, target);
  if (target.endsWith("/") || (exists && (await lstat(resolved)).isDirectory()))
    return { parent: target, name };
  const path = resolved.slice(root.length);
  return { parent: dirname(path), name: basename(path) };
}
