/** Sources of COPY and ADD: paths, patterns, texts, addresses and archives as files below a root. */

import { lstat, mkdir, open, readdir, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import type { NativeCore } from "../../../engine/native-core.ts";
import { isNative } from "../../../engine/native-core.ts";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import { failure } from "../../../lib/errors.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { maskCredentials } from "../../../lib/url-credentials.ts";
import { pathFrom } from "../../dockerfile/configure.ts";
import { contentOf, type HeredocText } from "../../dockerfile/heredoc.ts";
import { isPathPattern, namePattern, pathBudget } from "../../dockerfile/path-match.ts";
import { matchesWhole } from "../../dockerfile/pattern.ts";
import { compressionOf } from "../../format/compression.ts";
import type { Downloader } from "../../registry-client/http/download.ts";
import { download } from "../remote.ts";

export interface CopySource {
  /** Links are followed below this directory only. */
  readonly root: string;
  /** From the root, free of links. */
  readonly path: string;
  /** The name that it has in the target. */
  readonly name: string;
  readonly isDirectory: boolean;
  /** False: it gets the owner of the copy. */
  readonly keepsOwner: boolean;
  /** An archive's content keeps its owners and modes, also where the instruction names others. */
  readonly isUnpacked?: true;
  /** The directory that it came from, for `--parents`. */
  readonly parent: string;
  /** Digests of all files below the root, by path; null: not known. */
  readonly digests: ReadonlyMap<string, string> | null;
}
/** A tree that sources are looked for in. */
export type SourceTree = Pick<CopySource, "root" | "keepsOwner" | "digests">;

/** The files that a source of the instruction means; patterns may mean several, in order. */
export async function findSources(
  tree: SourceTree,
  source: string,
): Promise<readonly CopySource[]> {
  const { root } = tree;
  if (/^(\.\/)*\.\.(\/|$)/.test(source)) {
    throw failure("invalid", `forbidden path outside the build context: ${source} ()`);
  }
  const wanted = pathFrom("/", source);
  const paths = isPathPattern(wanted) ? await matching(root, wanted) : [wanted];
  const found: CopySource[] = [];
  for (const path of paths) {
    const real = await resolveWithin(root, path);
    if (real === null) {
      throw failure(
        "invalid",
        `file not found in build context or excluded by .dockerignore: stat ${source}: file does not exist`,
      );
    }
    const isDirectory = (await lstat(real)).isDirectory();
    const place = { path: real.slice(root.length) || "/", parent: join(path, "..") };
    found.push({ ...tree, ...place, name: basename(path), isDirectory });
  }
  return found;
}

async function matching(root: string, pattern: string): Promise<readonly string[]> {
  const slices = new TimeSlices();
  let paths: readonly string[] = ["/"];
  for (const part of pattern.split("/").slice(1)) {
    if (paths.length === 0) break;
    const parts = namePattern(part);
    const next: string[] = [];
    for (const path of paths) {
      const directory = await resolveWithin(root, path);
      const names = directory === null ? [] : await readdir(directory).catch(() => []);
      const fitting: string[] = [];
      for (const name of names) {
        if (slices.isOver()) await slices.next();
        if (matchesWhole(parts, [...name], pathBudget(name))) fitting.push(name);
      }
      for (const name of await sortedInSlices(fitting, slices)) {
        next.push(path === "/" ? `/${name}` : `${path}/${name}`);
      }
    }
    paths = next;
  }
  return paths;
}

/** Files that stand in the Dockerfile itself. */
export async function textSources(
  texts: readonly HeredocText[],
  expand: (text: string) => string,
  root: string,
): Promise<readonly CopySource[]> {
  if (texts.length > 0) await mkdir(root);
  for (const text of texts) {
    const content = contentOf(text);
    if (text.name.includes("/")) throw failure("invalid", `${text.name} is no name for a file`);
    await writeFile(join(root, text.name), text.expands ? expand(content) : content, {
      mode: 0o644,
    });
  }
  return texts.map(({ name }) => fileSource(root, name));
}

/** A file that ADD fetches. */
export async function fetchedSource(
  downloader: Downloader,
  address: string,
  checksum: string | null,
  root: string,
  signal: AbortSignal,
): Promise<CopySource> {
  const name = basename(new URL(address).pathname);
  if (name === "")
    throw failure("invalid", `cannot determine filename from url: ${maskCredentials(address)}`);
  await mkdir(root);
  await download(downloader, address, join(root, name), checksum, signal);
  return fileSource(root, name);
}

function fileSource(root: string, name: string): CopySource {
  const place = { root, path: `/${name}`, name, parent: "/" };
  return { ...place, isDirectory: false, keepsOwner: false, digests: null };
}

/** The content of an archive, unpacked into the new directory `into`; the source itself when it is no archive. */
export async function unpackedSource(
  native: NativeCore,
  source: CopySource,
  into: string,
): Promise<CopySource> {
  const path = join(source.root, source.path);
  if (source.isDirectory || !(await looksPacked(path))) return source;
  try {
    await native.call("unpack", {
      archive: path,
      digest: null,
      diffId: null,
      destination: into,
      devices: "make",
    });
  } catch (error) {
    // A compressed file need not hold an archive.
    if (isNative(error, "invalid")) return source;
    throw error;
  }
  const place = { root: into, path: "/", name: "", digests: null };
  return { ...source, ...place, isDirectory: true, keepsOwner: true, isUnpacked: true };
}

async function looksPacked(path: string): Promise<boolean> {
  const file = await open(path, "r");
  try {
    const head = Buffer.alloc(512);
    await file.read(head, 0, head.byteLength, 0);
    return compressionOf(head) !== "none" || head.toString("latin1", 257, 262) === "ustar";
  } finally {
    await file.close();
  }
}
