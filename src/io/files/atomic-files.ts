/** Files that are either the old or the new one, never half: temp file, fsync, rename, fsync of the directory. */
import { mkdir, open, readFile, rename, rm } from "node:fs/promises";
import { dirname } from "node:path";
import { failure } from "../../lib/errors.ts";
import { removeTree } from "./remove-tree.ts";

/** Makes `path` hold `content`, durably, with `mode`; parent directories are made. */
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
    // On a full disk even a piece is missed.
    await rm(temporary, { force: true });
    throw error;
  }
  await syncDirectory(directory);
}

/** Does what needs the directory, which is made only where it is missing: most often it is there. */
export async function withDirectory<T>(
  directory: string,
  work: () => Promise<T>,
  mode = 0o700,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
    await mkdir(directory, { recursive: true, mode });
    return await work();
  }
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

/** The JSON of `path`; null when there is no such file. Throws naming the file when it is no JSON. */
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
      `reading ${path}: it is damaged (${String(error)}); restore it from a backup, or remove it to start anew`,
      error,
    );
  }
}

/** Removes a file or a tree, durably; nothing there is fine. */
export async function removeDurably(path: string): Promise<void> {
  await removeTree(path);
  await syncDirectory(dirname(path)).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== "ENOENT") throw error;
  });
}
