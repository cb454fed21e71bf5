/**
 * Resolves the sources of COPY and ADD (paths, patterns, heredocs, URLs and archives) to files
 * under a root directory.
 */

import { createReadStream } from "node:fs";
import { lstat, mkdir, open, readdir, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { resolveWithin } from "../../../io/files/link-free-path.ts";
import type { Downloader } from "../../../io/http-client/download.ts";
import { unpackStream } from "../../../io/native/archives.ts";
import { failure } from "../../../lib/errors.ts";
import { sortedInSlices } from "../../../lib/sliced-sort.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { maskCredentials } from "../../../lib/url-credentials.ts";
import { resolvePath } from "../../../specs/dockerfile/configure.ts";
import { type HeredocText, heredocContent } from "../../../specs/dockerfile/heredoc.ts";
import {
  isPathPattern,
  parseNamePattern,
  pathBudget,
} from "../../../specs/dockerfile/path-match.ts";
import { matchesWhole } from "../../../specs/dockerfile/pattern.ts";
import { detectCompression } from "../../../specs/image/compression.ts";
import type { NativeCore } from "../../../wire/native-core.ts";
import { isNativeError } from "../../../wire/native-core.ts";
import { download } from "../remote.ts";

export interface CopySource {
  /** The directory that symlink resolution is confined to. */
  readonly root: string;
  /** The path from the root, with symlinks resolved. */
  readonly path: string;
  /** The file name at the destination. */
  readonly name: string;
  readonly isDirectory: boolean;
  /** If false, the copied files are owned by the `--chown` owner or by root. */
  readonly keepsOwner: boolean;
  /**
   * True for the contents of an archive, which keep their owners and modes despite `--chown` and
   * `--chmod`.
   */
  readonly isUnpacked?: true;
  /** The parent directory of the source, used by `--parents`. */
  readonly parent: string;
  /** The digests of all files under the root by path, or null if they are not available. */
  readonly digests: ReadonlyMap<string, string> | null;
}
/** A directory tree in which sources are looked up. */
export type SourceTree = Pick<CopySource, "root" | "keepsOwner" | "digests">;

/** Returns the files that a source argument refers to. The matches of a pattern are sorted. */
export async function findSources(
  tree: SourceTree,
  source: string,
): Promise<readonly CopySource[]> {
  const { root } = tree;
  if (/^(\.\/)*\.\.(\/|$)/.test(source)) {
    throw failure("invalid", `forbidden path outside the build context: ${source} ()`);
  }
  const sourcePath = resolvePath("/", source);
  const paths = isPathPattern(sourcePath) ? await expandPattern(root, sourcePath) : [sourcePath];
  const sources: CopySource[] = [];
  for (const path of paths) {
    const realPath = await resolveWithin(root, path);
    if (realPath === null) {
      throw failure(
        "invalid",
        `file not found in build context or excluded by .dockerignore: stat ${source}: file does not exist`,
      );
    }
    const isDirectory = (await lstat(realPath)).isDirectory();
    const location = { path: realPath.slice(root.length) || "/", parent: join(path, "..") };
    sources.push({ ...tree, ...location, name: basename(path), isDirectory });
  }
  return sources;
}

async function expandPattern(root: string, pattern: string): Promise<readonly string[]> {
  const slices = new TimeSlices();
  let paths: readonly string[] = ["/"];
  for (const segment of pattern.split("/").slice(1)) {
    if (paths.length === 0) break;
    const tokens = parseNamePattern(segment);
    const matchedPaths: string[] = [];
    for (const path of paths) {
      const directory = await resolveWithin(root, path);
      const names = directory === null ? [] : await readdir(directory).catch(() => []);
      const matches: string[] = [];
      for (const name of names) {
        if (slices.isExpired()) await slices.next();
        if (matchesWhole(tokens, [...name], pathBudget(name))) matches.push(name);
      }
      for (const name of await sortedInSlices(matches, slices)) {
        matchedPaths.push(path === "/" ? `/${name}` : `${path}/${name}`);
      }
    }
    paths = matchedPaths;
  }
  return paths;
}

/** Writes the heredocs of an instruction to files and returns them as sources. */
export async function writeHeredocSources(
  heredocs: readonly HeredocText[],
  expand: (text: string) => string,
  root: string,
): Promise<readonly CopySource[]> {
  if (heredocs.length > 0) await mkdir(root);
  for (const text of heredocs) {
    const content = heredocContent(text);
    if (text.name.includes("/")) throw failure("invalid", `${text.name} is not a valid file name`);
    await writeFile(join(root, text.name), text.expandsVariables ? expand(content) : content, {
      mode: 0o644,
    });
  }
  return heredocs.map(({ name }) => fileSource(root, name));
}

/** Downloads a URL for ADD and returns it as a source. */
export async function downloadSource(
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
  const location = { root, path: `/${name}`, name, parent: "/" };
  return { ...location, isDirectory: false, keepsOwner: false, digests: null };
}

/**
 * Extracts an archive into the new directory `destination`. Returns the source unchanged if it is
 * not an archive, and throws if it begins as one but cannot be read to its end.
 */
export async function extractIfArchive(
  native: NativeCore,
  source: CopySource,
  destination: string,
): Promise<CopySource> {
  const path = join(source.root, source.path);
  if (source.isDirectory || !(await looksLikeArchive(path))) return source;
  const request = { digest: null, diffId: null, destination, devices: "make" } as const;
  try {
    await native.call("unpack", { ...request, archive: path });
  } catch (error) {
    if (!isNativeError(error, "invalid")) throw error;
    // A compressed file does not necessarily contain a tar archive. An extraction into an existing
    // directory keeps the entries before an error, which tells such a file from a damaged archive.
    // Like Docker, it also accepts an archive without an end marker.
    await mkdir(destination);
    const isComplete = await unpackStream(
      native,
      { ...request, into: "/" },
      createReadStream(path),
    ).then(
      () => true,
      (streamError: unknown) => {
        if (isNativeError(streamError, "invalid")) return false;
        throw streamError;
      },
    );
    if ((await readdir(destination)).length === 0) return source;
    if (!isComplete) {
      const reason = "unexpected EOF or an invalid entry; the archive is truncated or damaged";
      throw failure("invalid", `extracting ${source.name}: ${reason}`, error);
    }
  }
  const location = { root: destination, path: "/", name: "", digests: null };
  return { ...source, ...location, isDirectory: true, keepsOwner: true, isUnpacked: true };
}

async function looksLikeArchive(path: string): Promise<boolean> {
  const file = await open(path, "r");
  try {
    const head = Buffer.alloc(512);
    await file.read(head, 0, head.byteLength, 0);
    return detectCompression(head) !== "none" || head.toString("latin1", 257, 262) === "ustar";
  } finally {
    await file.close();
  }
}
