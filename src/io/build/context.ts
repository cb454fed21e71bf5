/** The files of a build: its client sends them, or they are fetched for it. */
import { lstat, mkdir, readdir, readFile, rm, rmdir } from "node:fs/promises";
import { join, posix } from "node:path";
import { type Ignored, parseIgnore } from "../../build/ignore.ts";
import { sourceText } from "../../build/source-text.ts";
import type { NativeCore } from "../../engine/native-core.ts";
import { compressionOf } from "../../image/compression.ts";
import { failure } from "../../lib/errors.ts";
import { peeked } from "../content/archive-spool.ts";
import { resolveWithin } from "../files/link-free-path.ts";
import { unpackStream } from "../native/archives.ts";
import { indexedArchive } from "../tar/tar-entries.ts";

/** Largest Dockerfile or `.dockerignore`, in bytes. */
export const textBytesMax: number = 4 * 1024 * 1024;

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
    isWhole &&= digest !== null;
    if (digest !== null) digests?.set(plainPath(path), digest);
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
): Promise<BuildContext> {
  const ignore =
    (await textAt(directory, `${dockerfile || "Dockerfile"}.dockerignore`)) ??
    (await textAt(directory, ".dockerignore"));
  if (ignore === null) return { directory, digests };
  const isIgnored = parseIgnore(ignore);
  await removeIgnored(directory, "", isIgnored);
  const left = digests === null ? null : [...digests].filter(([path]) => !isIgnored(path));
  return { directory, digests: left === null ? null : new Map(left) };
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

async function removeIgnored(root: string, below: string, isIgnored: Ignored): Promise<void> {
  for (const entry of await readdir(join(root, below), { withFileTypes: true })) {
    const path = below === "" ? entry.name : `${below}/${entry.name}`;
    const isDirectory = entry.isDirectory();
    // A later rule may bring back something below an ignored directory.
    if (isDirectory) await removeIgnored(root, path, isIgnored);
    if (!isIgnored(path)) continue;
    if (!isDirectory) await rm(join(root, path));
    else if ((await readdir(join(root, path))).length === 0) await rmdir(join(root, path));
  }
}
