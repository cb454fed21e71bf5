/** COPY and ADD: files into a root, with the owners and modes that the instruction says. */

import { createHash } from "node:crypto";
import { chmod, chown, lstat, mkdir } from "node:fs/promises";
import { join } from "node:path";
import type { NativeCore } from "../../../engine/native-core.ts";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { packed, unpackStream } from "../../../io/native/archives.ts";
import { archiveKey, changedArchive } from "../../../io/tar/tar-entries.ts";
import { failure } from "../../../lib/errors.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { pathFrom } from "../../dockerfile/configure.ts";
import type { ModeChange } from "../../dockerfile/file-mode.ts";
import { ignoring } from "../../dockerfile/ignore.ts";
import type { CopySource } from "./copy-sources.ts";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}
export interface CopyStep {
  readonly sources: readonly CopySource[];
  /** Absolute; with a slash at its end it means a directory. */
  readonly target: string;
  /** Null: root, or what a source keeps. */
  readonly owner: Owner | null;
  readonly mode: ModeChange | null;
  readonly keepsParents: boolean;
  readonly exclude: readonly string[];
}

/** The target as an absolute path that keeps its slash. */
export function targetFrom(directory: string, target: string): string {
  const path = pathFrom(directory, target);
  return /(^|\/)\.?$/.test(target) && path !== "/" ? `${path}/` : path;
}

/** A digest of everything that the sources bring, their times aside. */
export async function sourcesKey(
  native: NativeCore,
  step: CopyStep,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const isIgnored = ignoring(step.exclude);
  const keys: string[] = [];
  const slices = new TimeSlices(signal);
  for (const source of step.sources) {
    if (slices.isOver()) await slices.next();
    const isWanted = (path: string) => !isIgnored(path);
    const key =
      (await knownKey(source, isWanted, slices)) ??
      (await archiveKey(await archiveOf(native, source), source.keepsOwner, isWanted));
    keys.push(`${source.isDirectory ? "" : source.name} ${key}`);
  }
  return keys;
}

/** The key of files whose digests are known, without reading them again. */
async function knownKey(
  { digests, path, isDirectory }: CopySource,
  isWanted: (path: string) => boolean,
  slices: TimeSlices,
): Promise<string | null> {
  if (digests === null) return null;
  const own = path.slice(1);
  if (!isDirectory) return digests.get(own) ?? null;
  const start = own === "" ? "" : `${own}/`;
  const lines: string[] = [];
  for (const [name, digest] of digests) {
    if (!name.startsWith(start)) continue;
    if (slices.isOver()) await slices.next();
    const below = name.slice(start.length);
    if (isWanted(below)) lines.push(`${below} ${digest}\n`);
  }
  const hash = createHash("sha256");
  for (const line of await sortedInSlices(lines, slices)) {
    if (slices.isOver()) await slices.next();
    hash.update(line);
  }
  return hash.digest("hex");
}

/** Copies the sources into a mounted root. */
export async function copyInto(
  native: NativeCore,
  root: string,
  step: CopyStep,
  signal: AbortSignal,
): Promise<void> {
  const { sources, target, keepsParents } = step;
  const isDirectory = target.endsWith("/") || keepsParents;
  const owner = step.owner ?? { uid: 0, gid: 0 };
  const isIgnored = ignoring(step.exclude);
  for (const source of sources) {
    signal.throwIfAborted();
    const below = keepsParents ? join(target, source.parent) : target;
    const place = source.isDirectory
      ? { directory: keepsParents ? join(below, source.name) : below, name: "" }
      : await placeOf(root, below, isDirectory, source.name);
    const directory = await makeDirectory(root, place.directory, owner);
    const archive = await archiveOf(native, { ...source, name: place.name });
    const changed = changedArchive(archive, ({ path, kind, mode, uid, gid }) => {
      signal.throwIfAborted();
      if (isIgnored(path)) return null;
      if (source.isUnpacked) return { uid, gid, mode };
      const its = step.owner ?? (source.keepsOwner ? { uid, gid } : owner);
      return { ...its, mode: kind === "2" ? mode : (step.mode?.(mode, kind === "5") ?? mode) };
    });
    const into = directory.slice(root.length) || "/";
    const where = { destination: root, into };
    await unpackStream(native, { digest: null, diffId: null, devices: "make", ...where }, changed);
  }
}

/** A file goes into a directory that is there, or gets the name of the target. */
async function placeOf(root: string, target: string, isDirectory: boolean, name: string) {
  const there = await resolveWithin(root, target);
  const isThere = there !== null && (await lstat(there)).isDirectory();
  if (isDirectory || isThere) return { directory: target, name };
  // A link at the end of the path leads to the file that is written.
  const path = there === null ? target : there.slice(root.length);
  const at = path.lastIndexOf("/");
  return { directory: path.slice(0, at) || "/", name: path.slice(at + 1) };
}

/** The directory at `path` of the root, free of links; its missing parts are made. */
export async function makeDirectory(root: string, path: string, owner: Owner): Promise<string> {
  let found = root;
  let reached = "";
  for (const part of path.split("/").filter((one) => one !== "" && one !== ".")) {
    reached += `/${part}`;
    const there = await resolveWithin(root, reached);
    if (there !== null) {
      if (!(await lstat(there)).isDirectory()) {
        throw failure("invalid", `cannot copy to non-directory: ${reached}`);
      }
      found = there;
      continue;
    }
    found = join(found, part);
    await mkdir(found);
    await chmod(found, 0o755);
    await chown(found, owner.uid, owner.gid);
  }
  return found;
}

async function archiveOf(
  native: NativeCore,
  { root, path, name, isDirectory }: CopySource,
): Promise<AsyncIterable<Uint8Array>> {
  const { archive } = await packed(native, "export", {
    layers: [root],
    upper: null,
    compression: "none",
    part: { path, name: isDirectory ? "" : name },
  });
  return archive;
}
