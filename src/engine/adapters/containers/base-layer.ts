/**
 * The lowest layer of every container's root file system. It holds the files that programs expect
 * in any Docker container, regardless of the image (moby daemon/initlayer).
 */
import { symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";

const directories = ["dev/pts", "dev/shm", "proc", "sys"];
/** Programs check for .dockerenv to detect a container. The other files are mount points. */
const emptyFiles = [".dockerenv", "dev/console", "etc/hostname", "etc/hosts", "etc/resolv.conf"];
const links = [["etc/mtab", "/proc/mounts"]] as const;

/** Creates the base layer in `root`. Existing files are left unchanged. */
export async function createBaseLayer(root: string): Promise<void> {
  for (const directory of directories) await createDirectories(join(root, directory));
  for (const file of emptyFiles) {
    await createDirectories(dirname(join(root, file)));
    await writeFile(join(root, file), "", { flag: "wx", mode: 0o755 }).catch(ignoreIfExists);
  }
  for (const [path, target] of links) await symlink(target, join(root, path)).catch(ignoreIfExists);
}

async function createDirectories(path: string): Promise<void> {
  await makeDirectories(path, 0o755);
}

function ignoreIfExists(error: NodeJS.ErrnoException): void {
  if (error.code !== "EEXIST") throw error;
}
