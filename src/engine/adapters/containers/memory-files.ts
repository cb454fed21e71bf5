/**
 * Stores containers' secrets and configs on a dedicated tmpfs below the exec root, so that they
 * never reach a disk.
 */
import { chmod, chown, mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { mountAt, mountFileSystem } from "../../../io/files/mount.ts";
import { listManagedEntries } from "../../../io/files/own-files.ts";
import { removeTree } from "../../../io/files/remove-tree.ts";
import type { ContainerFile } from "../../containers/records.ts";

const envFileName = "env";

export interface MemoryFiles {
  /** Replaces a container's files, and returns their paths in the same order. */
  write(containerId: string, files: readonly ContainerFile[]): Promise<readonly string[]>;
  /** Returns the entries of the file without a target, or an empty list if there is none. */
  readEnv(containerId: string): Promise<readonly string[]>;
  remove(containerId: string): Promise<void>;
  /** Removes the files of all containers that are not in `containerIds`. */
  keepOnly(containerIds: ReadonlySet<string>): Promise<void>;
}

/**
 * Stores files in `directory`, on which a tmpfs is mounted before the first write. The tmpfs stays
 * mounted when the daemon exits, because containers keep running.
 */
export function createMemoryFiles(directory: string): MemoryFiles {
  let isMounted = false;
  return {
    async write(containerId, files) {
      if (files.length === 0) return [];
      if (!isMounted) await ensureTmpfs(directory);
      isMounted = true;
      const containerPath = join(directory, containerId);
      await rm(containerPath, { recursive: true, force: true });
      await mkdir(containerPath, { mode: 0o700 });
      const paths: string[] = [];
      for (const [index, { target, content, uid, gid, mode }] of files.entries()) {
        const path = join(containerPath, target === null ? envFileName : String(index));
        await writeFile(path, content, { mode: 0o600 });
        await chown(path, uid, gid);
        // Set the mode last, because chown clears the setuid bits and the umask restricts the
        // initial mode.
        await chmod(path, mode);
        paths.push(path);
      }
      return paths;
    },
    async readEnv(containerId) {
      try {
        const text = await readFile(join(directory, containerId, envFileName), "utf8");
        return text.split("\0").slice(0, -1);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code === "ENOENT") return [];
        throw error;
      }
    },
    async remove(containerId) {
      await rm(join(directory, containerId), { recursive: true, force: true });
    },
    async keepOnly(containerIds) {
      for (const name of await listManagedEntries(directory, "containers")) {
        if (!containerIds.has(name)) await removeTree(join(directory, name));
      }
    },
  };
}

const pendingMounts = new Map<string, Promise<void>>();

/** Mounts the tmpfs unless it is mounted. Concurrent calls share one attempt. */
export function ensureTmpfs(directory: string): Promise<void> {
  const mounting =
    pendingMounts.get(directory) ??
    mountTmpfs(directory).finally(() => pendingMounts.delete(directory));
  pendingMounts.set(directory, mounting);
  return mounting;
}

async function mountTmpfs(directory: string): Promise<void> {
  await makeDirectories(directory, 0o700);
  if ((await mountAt(directory)) !== null) return;
  await mountFileSystem({
    type: "tmpfs",
    source: "tmpfs",
    target: directory,
    options: ["mode=0700", "nosuid", "nodev"],
  });
}
