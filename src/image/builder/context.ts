/** The files of a build: its client sends them, or they are fetched for it. */

import { lstat, mkdir, opendir, readFile, unlink } from "node:fs/promises";
import { join, posix } from "node:path";
import type { NativeCore } from "../../engine/native-core.ts";
import { resolveWithin } from "../../io/files/link-free-path.ts";
import { removeIfEmpty } from "../../io/files/remove-tree.ts";
import { unpackStream } from "../../io/native/archives.ts";
import { indexedArchive } from "../../io/tar/tar-entries.ts";
import { failure } from "../../lib/errors.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import { type Ignored, parseIgnore } from "../dockerfile/ignore.ts";
import { sourceText } from "../dockerfile/source-text.ts";
import { compressionOf } from "../format/compression.ts";
import { peeked } from "../store/content/archive-spool.ts";

/** Largest Dockerfile or `.dockerignore`, in bytes. */
export const textBytesMax: number = 4 * 1024 * 1024;

/** Most files whose digests are kept in memory. COPY reads the files of a larger context again. */
const digestsMax = 200_000;

export interface BuildContext {
  readonly directory: string;
  /** Of each file by its path, `a/b`; null: not known. */
  readonly digests: ReadonlyMap<string, string> | null;
}

/** Unpacks an archive into the new `directory`. */
export async function unpackFiles(
  native: NativeCore,
  archive: AsyncIterable<Uint8Array>,
  directory: string,
): Promise<BuildContext> {
  await mkdir(directory, { mode: 0o755 });
  const merge = { owner: null, replacesOtherTypes: false, confinesPaths: true };
  const place = { destination: directory, into: "/", merge };
  const fields = { digest: null, diffId: null, devices: "skip", ...place } as const;
  const { head, all } = await peeked(archive);
  const digests = compressionOf(head) === "none" ? new Map<string, string>() : null;
  let isWhole = digests !== null;
  const tell = (path: string, digest: string | null) => {
    isWhole &&= digest !== null && digests !== null && digests.size < digestsMax;
    if (isWhole && digest !== null) digests?.set(plainPath(path), digest);
  };
  await unpackStream(native, fields, digests === null ? all : indexedArchive(all, tell));
  return { directory, digests: isWhole ? digests : null };
}

/** The text of the Dockerfile in a context. */
export async function dockerfileOf(directory: string, dockerfile: string): Promise<string> {
  const wanted = dockerfile || "Dockerfile";
  const text =
    (await textAt(directory, wanted)) ??
    // As docker: some editors and systems change the case.
    (wanted === "Dockerfile" ? await textAt(directory, "dockerfile") : null);
  if (text !== null) return text;
  throw failure("invalid", `Cannot locate specified Dockerfile: ${wanted}`);
}

/** The context without the files that it ignores; they are removed. */
export async function withoutIgnored(
  { directory, digests }: BuildContext,
  dockerfile: string,
  signal: AbortSignal,
): Promise<BuildContext> {
  const ignore =
    (await textAt(directory, `${dockerfile || "Dockerfile"}.dockerignore`)) ??
    (await textAt(directory, ".dockerignore"));
  if (ignore === null) return { directory, digests };
  const isIgnored = parseIgnore(ignore);
  const slices = new TimeSlices(signal);
  const ignored = new Set<string>();
  await removeIgnored({ root: directory, isIgnored, slices, ignored }, "");
  if (digests === null || ignored.size === 0) return { directory, digests };
  const left = new Map<string, string>();
  for (const [path, digest] of digests) {
    if (slices.isOver()) await slices.next();
    if (!ignored.has(path)) left.set(path, digest);
  }
  return { directory, digests: left };
}

/** `./a/b/` and `../a/b` as `a/b`. */
function plainPath(path: string): string {
  return posix.resolve("/", path).slice(1);
}

async function textAt(directory: string, path: string): Promise<string | null> {
  const found = await resolveWithin(directory, path);
  if (found === null) return null;
  const { size } = await lstat(found);
  if (size > textBytesMax) {
    throw failure("invalid", `${path} has ${size} bytes, more than ${textBytesMax}`);
  }
  return sourceText(await readFile(found));
}

interface Removal {
  readonly root: string;
  readonly isIgnored: Ignored;
  readonly slices: TimeSlices;
  /** Collects the ignored paths. */
  readonly ignored: Set<string>;
}

async function removeIgnored(removal: Removal, below: string): Promise<void> {
  const { root, isIgnored, slices, ignored } = removal;
  const directories: string[] = [];
  for await (const entry of await opendir(join(root, below), { bufferSize: 256 })) {
    if (slices.isOver()) await slices.next();
    const path = below === "" ? entry.name : `${below}/${entry.name}`;
    if (entry.isDirectory()) directories.push(path);
    else if (isIgnored(path)) {
      ignored.add(path);
      await unlink(join(root, path));
    }
  }
  for (const path of directories) {
    // A later rule may bring back something below an ignored directory.
    await removeIgnored(removal, path);
    if (!isIgnored(path)) continue;
    ignored.add(path);
    await removeIfEmpty(join(root, path));
  }
}
