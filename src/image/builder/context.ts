/**
 * The build context: unpacks the files of a build, finds its Dockerfile and applies
 * `.dockerignore`.
 */

import { lstat, mkdir, opendir, readFile, unlink } from "node:fs/promises";
import { posix } from "node:path";
import { resolveWithin } from "../../io/files/link-free-path.ts";
import { removeIfEmpty } from "../../io/files/remove-tree.ts";
import { unpackStream } from "../../io/native/archives.ts";
import { digestEntries } from "../../io/tar/tar-entries.ts";
import { failure } from "../../lib/errors.ts";
import { TimeSlices } from "../../lib/time-slices.ts";
import { type IgnoreMatcher, parseIgnore } from "../../specs/dockerfile/ignore.ts";
import { decodeSourceText } from "../../specs/dockerfile/source-text.ts";
import { detectCompression } from "../../specs/image/compression.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import { peekStream } from "../store/content/archive-spool.ts";

/** @limit Builds: Dockerfile or `.dockerignore`, in bytes. */
export const textBytesMax: number = 4 * 1024 * 1024;

/**
 * Maximum number of file digests kept in memory. For a larger context, COPY reads the files again.
 */
const digestsMax = 200_000;

export interface BuildContext {
  readonly directory: string;
  /**
   * The digest of each file by relative path, such as `a/b`. Null if the digests are not available.
   */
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
  const location = { destination: directory, into: "/", merge };
  const fields = { digest: null, diffId: null, devices: "skip", ...location } as const;
  const { head, all: fullStream } = await peekStream(archive);
  const digests = detectCompression(head) === "none" ? new Map<string, string>() : null;
  let isComplete = digests !== null;
  const recordDigest = (path: string, digest: string | null) => {
    // Two names that are not UTF-8 can be decoded to the same text.
    isComplete &&= !path.includes("\uFFFD");
    isComplete &&= digest !== null && digests !== null && digests.size < digestsMax;
    if (isComplete && digest !== null) digests?.set(normalizePath(path), digest);
  };
  await unpackStream(
    native,
    fields,
    digests === null ? fullStream : digestEntries(fullStream, recordDigest),
  );
  return { directory, digests: isComplete ? digests : null };
}

/** Reads the Dockerfile from a context directory. */
export async function readContextDockerfile(
  directory: string,
  dockerfile: string,
): Promise<string> {
  const dockerfilePath = dockerfile || "Dockerfile";
  const text =
    (await readTextFile(directory, dockerfilePath)) ??
    // Like Docker, accept the lowercase name, because some editors and systems change the case.
    (dockerfilePath === "Dockerfile" ? await readTextFile(directory, "dockerfile") : null);
  if (text !== null) return text;
  throw failure("invalid", `Cannot locate specified Dockerfile: ${dockerfilePath}`);
}

/** Deletes the files that `.dockerignore` excludes, and returns the remaining context. */
export async function applyDockerignore(
  { directory, digests }: BuildContext,
  dockerfile: string,
  signal: AbortSignal,
): Promise<BuildContext> {
  const ignoreText =
    (await readTextFile(directory, `${dockerfile || "Dockerfile"}.dockerignore`)) ??
    (await readTextFile(directory, ".dockerignore"));
  if (ignoreText === null) return { directory, digests };
  const isIgnored = parseIgnore(ignoreText);
  const slices = new TimeSlices(signal);
  const ignored = new Set<string>();
  await removeIgnored({ root: directory, isIgnored, slices, ignored }, Buffer.from(directory));
  if (digests === null || ignored.size === 0) return { directory, digests };
  const remaining = new Map<string, string>();
  for (const [path, digest] of digests) {
    if (slices.isExpired()) await slices.next();
    if (!ignored.has(path)) remaining.set(path, digest);
  }
  return { directory, digests: remaining };
}

/** Normalizes a path, so that `./a/b/` and `../a/b` both become `a/b`. */
function normalizePath(path: string): string {
  return posix.resolve("/", path).slice(1);
}

async function readTextFile(directory: string, path: string): Promise<string | null> {
  const resolvedPath = await resolveWithin(directory, path);
  if (resolvedPath === null) return null;
  const { size } = await lstat(resolvedPath);
  if (size > textBytesMax) {
    throw failure(
      "invalid",
      `${path} is ${size} bytes, which exceeds the limit of ${textBytesMax} bytes`,
    );
  }
  return decodeSourceText(await readFile(resolvedPath));
}

interface RemovalContext {
  readonly root: string;
  readonly isIgnored: IgnoreMatcher;
  readonly slices: TimeSlices;
  /** Collects the ignored paths. */
  readonly ignored: Set<string>;
}

/** The paths are bytes, because a name need not be UTF-8. */
async function removeIgnored(removal: RemovalContext, directory: Buffer): Promise<void> {
  const { root, isIgnored, slices, ignored } = removal;
  const toRelative = (path: Buffer) => path.toString().slice(root.length + 1);
  const directories: Buffer[] = [];
  for await (const entry of await opendir(directory, { bufferSize: 256, encoding: "latin1" })) {
    if (slices.isExpired()) await slices.next();
    const path = Buffer.concat([directory, Buffer.from(`/${entry.name}`, "latin1")]);
    if (entry.isDirectory()) directories.push(path);
    else if (isIgnored(toRelative(path))) {
      ignored.add(toRelative(path));
      await unlink(path);
    }
  }
  for (const path of directories) {
    // A later rule may re-include a file inside an ignored directory.
    await removeIgnored(removal, path);
    if (!isIgnored(toRelative(path))) continue;
    ignored.add(toRelative(path));
    await removeIfEmpty(path);
  }
}
