/**
 * Manages the /dev/shm that containers share (`--ipc shareable`). Each one is a tmpfs on the host
 * that is mounted while its owner runs.
 */
import { readdir, rmdir } from "node:fs/promises";
import { join } from "node:path";
import { makeDirectories } from "../../../io/files/make-directories.ts";
import { mountFileSystem, unmountAllBelow } from "../../../io/files/mount.ts";

export class SharedMemory {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  getPath(containerId: string): string {
    return join(this.#directory, containerId);
  }

  /** Mounts an empty tmpfs for the container. */
  async open(containerId: string, bytes: number): Promise<void> {
    await this.close(containerId);
    const target = this.getPath(containerId);
    await makeDirectories(target, 0o700);
    const options = ["mode=1777", `size=${bytes}`, "nosuid", "noexec", "nodev"];
    await mountFileSystem({ type: "tmpfs", source: "shm", target, options });
  }

  /** Unmounts the tmpfs from the host. Containers that have it mounted can continue to use it. */
  async close(containerId: string): Promise<void> {
    const target = this.getPath(containerId);
    const entries = await readdir(this.#directory).catch((): string[] => []);
    if (!entries.includes(containerId)) return;
    await unmountAllBelow(target);
    await rmdir(target);
  }
}
