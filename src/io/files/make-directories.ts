/**
 * Creates a directory and its parents. Use it instead of Node's recursive mkdir, which reports a
 * full or read-only disk as ENOENT.
 */
import { mkdir } from "node:fs/promises";

type Mkdir = (
  path: string,
  options: { readonly recursive: boolean; readonly mode: number },
) => Promise<string | undefined>;

/** Returns the first directory that it has created, if any. */
export async function makeDirectories(
  path: string,
  mode = 0o777,
  create: Mkdir = mkdir,
): Promise<string | undefined> {
  try {
    return await create(path, { recursive: true, mode });
  } catch (error) {
    const { code, path: failedPath } = error as NodeJS.ErrnoException;
    if (code !== "ENOENT" || failedPath === undefined) throw error;
    // The plain call reports the kernel's error. It succeeds if the disk has recovered meanwhile.
    await create(failedPath, { recursive: false, mode }).catch((cause: NodeJS.ErrnoException) => {
      throw cause.code === "EEXIST" ? error : cause;
    });
    await create(path, { recursive: true, mode });
    return failedPath;
  }
}
