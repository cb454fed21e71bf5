/** Files in memory, for containers' secrets and configs: on a file system of their own below EXEC_ROOT, which no disk holds. */
import { chmod, chown, mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { ContainerFile } from "../../engine/containers/records.ts";
import { mountAt, mountFileSystem } from "../files/mount.ts";
import { ownEntries } from "../files/own-files.ts";
import { removeTree } from "../files/remove-tree.ts";

export interface MemoryFiles {
  /** Writes the files of a container anew; answers the path of each, in order. */
  write(containerId: string, files: readonly ContainerFile[]): Promise<readonly string[]>;
  remove(containerId: string): Promise<void>;
  /** Removes what containers left that are not among `containerIds`. */
  keepOnly(containerIds: ReadonlySet<string>): Promise<void>;
}

/** Files in `directory`, on which a tmpfs is mounted when the first one is written. It stays when this process ends: containers go on. */
export function createMemoryFiles(directory: string): MemoryFiles {
  let mounted: Promise<void> | null = null;

  async function mountOnce(): Promise<void> {
    mounted ??= mountUnlessThere(directory);
    try {
      await mounted;
    } catch (error) {
      mounted = null;
      throw error;
    }
  }

  return {
    async write(containerId, files) {
      if (files.length === 0) return [];
      await mountOnce();
      const own = join(directory, containerId);
      await rm(own, { recursive: true, force: true });
      await mkdir(own, { mode: 0o700 });
      const paths: string[] = [];
      for (const [index, { content, uid, gid, mode }] of files.entries()) {
        const path = join(own, String(index));
        await writeFile(path, content, { mode: 0o600 });
        await chown(path, uid, gid);
        // After chown, which takes set-user-id bits away; and whatever the umask is.
        await chmod(path, mode);
        paths.push(path);
      }
      return paths;
    },
    async remove(containerId) {
      await rm(join(directory, containerId), { recursive: true, force: true });
    },
    async keepOnly(containerIds) {
      for (const name of await ownEntries(directory, "containers")) {
        if (!containerIds.has(name)) await removeTree(join(directory, name));
      }
    },
  };
}

async function mountUnlessThere(directory: string): Promise<void> {
  await mkdir(directory, { recursive: true, mode: 0o700 });
  if ((await mountAt(directory)) !== null) return;
  await mountFileSystem({
    type: "tmpfs",
    source: "tmpfs",
    target: directory,
    options: ["mode=0700", "nosuid", "nodev"],
  });
}
