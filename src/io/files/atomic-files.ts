/**
 * Writes files atomically, so that readers see either the old or the new content: write a temporary
 * file, fsync it, rename it, and fsync the directory.
 */
import { open, readFile, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { failure } from "../../lib/errors.ts";
import { makeDirectories } from "./make-directories.ts";
import { removeTree } from "./remove-tree.ts";

/** Writes `content` to `path` atomically and durably, creating parent directories if needed. */
export async function writeFileAtomic(
  path: string,
  content: string | Uint8Array,
  mode = 0o600,
): Promise<void> {
  const directory = dirname(path);
  const temporary = `${path}.tmp-${process.pid}`;
  try {
    const file = await withDirectory(directory, () => open(temporary, "w", mode));
    try {
      await file.writeFile(content);
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
  } catch (error) {
    // Remove the partial file, because its space matters on a full disk.
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(directory);
}

/**
 * Runs `work`, and if it fails with ENOENT, creates the directory and retries. This avoids a mkdir
 * in the common case.
 */
export async function withDirectory<T>(
  directory: string,
  work: () => Promise<T>,
  mode = 0o700,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    await makeDirectories(directory, mode);
    return await work();
  }
}

/** Durably creates or removes an empty file. It needs no data block, so it also works on a full disk. */
export async function setMarker(path: string, isSet: boolean): Promise<void> {
  if (isSet) await (await open(path, "a", 0o600)).close();
  else await rm(path, { force: true });
  await syncDirectory(dirname(path));
}

/** Makes renames and removals in `directory` durable. */
export async function syncDirectory(directory: string): Promise<void> {
  const handle = await open(directory, "r");
  try {
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/**
 * Reads and parses a JSON file. Returns null if it does not exist, and throws an error that names
 * the file if it is not valid JSON.
 */
export async function readJson(path: string): Promise<unknown> {
  let text: string;
  try {
    text = await readFile(path, "utf8");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
    throw failure("internal", `reading ${path}: ${String(error)}`, error);
  }
  try {
    return JSON.parse(text);
  } catch (error) {
    throw failure(
      "internal",
      `reading ${path}: it is damaged (${String(error)}); restore it from a backup, or remove it to start over`,
      error,
    );
  }
}

/** Durably removes a file or a directory tree, if it exists. */
export async function removeDurably(path: string): Promise<void> {
  await removeTree(path);
  await syncDirectory(dirname(path)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") throw error;
  });
}
