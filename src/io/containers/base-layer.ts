/** The lowest layer of every container's root: the files that programs expect in a container of docker's, whatever its image has (moby daemon/initlayer). */
import { mkdir, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";

const directories = ["dev/pts", "dev/shm", "proc", "sys"];
/** Programs look for .dockerenv to know where they are; the others are mounted on. */
const emptyFiles = [".dockerenv", "dev/console", "etc/hostname", "etc/hosts", "etc/resolv.conf"];
const links = [["etc/mtab", "/proc/mounts"]] as const;

/** Makes it below `root`; what is there stays as it is. */
export async function makeBaseLayer(root: string): Promise<void> {
  for (const directory of directories) await makeParts(join(root, directory));
  for (const file of emptyFiles) {
    await makeParts(dirname(join(root, file)));
    await writeFile(join(root, file), "", { flag: "wx", mode: 0o755 }).catch(unlessThere);
  }
  for (const [path, target] of links) await symlink(target, join(root, path)).catch(unlessThere);
}

async function makeParts(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: 0o755 });
}

function unlessThere(error: NodeJS.ErrnoException): void {
  if (error.code !== "EEXIST") throw error;
}
