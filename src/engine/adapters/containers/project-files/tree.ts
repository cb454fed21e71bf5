/**
 * Reaches the files below a directory that a running container can change. Every step goes through
 * a descriptor, so no symbolic link is followed, even one that appears meanwhile.
 */
import { createHash } from "node:crypto";
import { constants, type Stats } from "node:fs";
import { type FileHandle, lstat, open, readlink } from "node:fs/promises";

const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW } = constants;
/** Opens a path without opening the device or the pipe that may be there. Node lacks the constant. */
const pathOnlyFlag = 0o10000000;
/** The size of each read, in bytes. */
const chunkBytes = 64 * 1024;

/** `d` for a directory, `l:HASH` for a link, and `f:SIZE:HASH` or `x:SIZE:HASH` for a file or a program. */
export type Fingerprint = string;
export const directoryFingerprint: Fingerprint = "d";

export function pathOf(handle: FileHandle, name?: string): string {
  return `/proc/self/fd/${handle.fd}${name === undefined ? "" : `/${name}`}`;
}

/** Returns a `catch` handler that turns these errors into null. */
export function nullIf(...codes: readonly string[]): (error: NodeJS.ErrnoException) => null {
  return (error) => {
    if (codes.includes(error.code ?? "")) return null;
    throw error;
  };
}

/** Returns null if the path is missing, a link or no directory. */
export function openDirectory(path: string): Promise<FileHandle | null> {
  return open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW).catch(
    nullIf("ENOENT", "ENOTDIR", "ELOOP"),
  );
}

/**
 * Calls `use` with a path whose last component is that of `path`. Returns null if a directory on the
 * way is missing and `createParent` does not make it.
 */
export async function reach<T>(
  root: FileHandle,
  path: string,
  use: (entry: string) => Promise<T>,
  createParent?: (entry: string, path: string) => Promise<unknown>,
): Promise<T | null> {
  const names = path.split("/");
  let parent = root;
  try {
    for (const [index, name] of names.slice(0, -1).entries()) {
      const entry = pathOf(parent, name);
      let next = await openDirectory(entry);
      if (next === null && createParent !== undefined) {
        await createParent(entry, names.slice(0, index + 1).join("/"));
        next = await openDirectory(entry);
      }
      if (next === null) return null;
      if (parent !== root) await parent.close();
      parent = next;
    }
    return await use(pathOf(parent, names.at(-1)));
  } finally {
    if (parent !== root) await parent.close();
  }
}

/** Returns null unless the entry is a regular file. */
export async function openRegularFile(entry: string): Promise<FileHandle | null> {
  const located = await open(entry, pathOnlyFlag | O_NOFOLLOW).catch(nullIf("ENOENT"));
  if (located === null) return null;
  try {
    return (await located.stat()).isFile() ? await open(pathOf(located), O_RDONLY) : null;
  } finally {
    await located.close();
  }
}

export function statEntry(entry: string): Promise<Stats | null> {
  return lstat(entry).catch(nullIf("ENOENT"));
}

/** Returns null for a device, a pipe or a socket. */
export async function readFingerprint(entry: string, stats: Stats): Promise<Fingerprint | null> {
  if (stats.isDirectory()) return directoryFingerprint;
  const hash = createHash("sha256");
  if (stats.isSymbolicLink()) {
    const target = await readlink(entry, "buffer").catch(nullIf("ENOENT", "EINVAL"));
    return target && `l:${hash.update(target).digest("base64url")}`;
  }
  const file = await openRegularFile(entry);
  if (file === null) return null;
  try {
    const buffer = Buffer.allocUnsafe(Math.min(chunkBytes, stats.size + 1));
    let size = 0;
    // A file that grows meanwhile is not read to its end.
    while (size <= stats.size) {
      const { bytesRead } = await file.read(buffer);
      if (bytesRead === 0) break;
      hash.update(buffer.subarray(0, bytesRead));
      size += bytesRead;
    }
    return `${stats.mode & 0o100 ? "x" : "f"}:${size}:${hash.digest("base64url")}`;
  } finally {
    await file.close();
  }
}

/** Returns true if the entry has this content. The application may have changed its mode. */
export async function hasContent(entry: string, fingerprint?: Fingerprint): Promise<boolean> {
  const stats = await statEntry(entry);
  if (stats === null || fingerprint === undefined) return false;
  if (stats.isFile() && fingerprint.split(":")[1] !== String(stats.size)) return false;
  const withoutMode = (text: string | null) => text?.replace(/^x/, "f");
  return withoutMode(await readFingerprint(entry, stats)) === withoutMode(fingerprint);
}
