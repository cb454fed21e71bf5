/** Removal of directory trees that never descends into a mounted file system. */
import { rm, rmdir } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { mountsBelow } from "./mount.ts";

/** Throws "conflict" when a file system is mounted at `path` or below it. */
export async function refuseIfMounted(path: string): Promise<void> {
  const [mount] = await mountsBelow(path, { followsLink: false });
  if (mount === undefined) return;
  throw failure(
    "conflict",
    `removing ${path}: a file system that Shoal did not mount is at ${mount.point}; unmount it and try again`,
  );
}

/** Removes a file or a tree, if it exists. Throws "conflict", and removes nothing, when it contains a mount. */
export async function removeTree(path: string): Promise<void> {
  await refuseIfMounted(path);
  await rm(path, { recursive: true, force: true });
}

/** Removes a directory unless it has entries, is a mount point, or is a link. */
export async function removeIfEmpty(directory: string): Promise<void> {
  await rmdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (!["ENOENT", "ENOTEMPTY", "EBUSY", "ENOTDIR"].includes(error.code ?? "")) throw error;
  });
}
