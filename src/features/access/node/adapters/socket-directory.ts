/**
 * Stores the socket files of tasks on a tmpfs with shared propagation.
 *
 * A container mounts one socket file, which stops working when the daemon that listens on it exits.
 * The next daemon therefore mounts a new socket over that file. The container's mount is a slave of
 * the tmpfs, so the kernel propagates the new mount into the running container.
 */
import { type FileHandle, lstat, open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import type { Selinux } from "../../../../engine/selinux/selinux.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import {
  mountAt,
  mountFileSystem,
  mountsBelow,
  runProgram,
  unmountFileSystem,
} from "../../../../io/files/mount.ts";
import { listDirectory } from "../../../../io/files/own-files.ts";

const mountTimeoutMs = 30_000;
/** The suffix of the socket that is mounted over the original one. */
const replacementSuffix = ".replacement";

/** Creates a listening socket at `path`. */
type Listen = (path: string) => Promise<void>;

export class SocketDirectory {
  readonly #directory: string;
  readonly #selinux: Selinux | undefined;
  #handle: Promise<FileHandle> | null = null;

  /** The tmpfs is mounted on first use. It stays mounted when the daemon exits. */
  constructor(directory: string, selinux?: Selinux) {
    this.#selinux = selinux;
    this.#directory = directory;
  }

  getPath(name: string): string {
    return join(this.#directory, name);
  }

  /** Lists the names of the sockets, including those of an earlier daemon. */
  async list(): Promise<readonly string[]> {
    const names = await listDirectory(this.#directory);
    return [...new Set(names.map((name) => name.replace(/\.(replacement|new)$/, "")))];
  }

  /** Creates a socket for a container that does not exist yet. */
  async create(name: string, listen: Listen): Promise<void> {
    await this.remove(name);
    await this.#listenAt(name, listen);
  }

  /** Replaces the socket of an earlier daemon, also in the container that has mounted it. */
  async replace(name: string, listen: Listen): Promise<void> {
    const target = this.getPath(name);
    await this.#unmountReplacement(name);
    await this.#listenAt(name + replacementSuffix, listen);
    await runProgram("mount", ["--bind", "--", target + replacementSuffix, target], mountTimeoutMs);
  }

  async remove(name: string): Promise<void> {
    await this.#unmountReplacement(name);
    for (const suffix of ["", replacementSuffix, ".new"]) {
      await rm(this.getPath(name + suffix), { force: true });
    }
  }

  /** Call it after all listeners are closed, because their addresses refer to the open directory. */
  async close(): Promise<void> {
    await (await this.#handle)?.close();
  }

  async #listenAt(name: string, listen: Listen): Promise<void> {
    this.#handle ??= this.#mount().catch((error: unknown) => {
      this.#handle = null;
      throw error;
    });
    // The address of a socket is limited to 107 bytes, which a long exec root would exceed.
    await listen(`/proc/self/fd/${(await this.#handle).fd}/${name}.new`);
    // Node.js removes the path that it listened on when it closes, but the file has to stay.
    await rename(this.getPath(`${name}.new`), this.getPath(name));
  }

  async #unmountReplacement(name: string): Promise<void> {
    const path = this.getPath(name);
    if ((await lstat(path + replacementSuffix).catch(() => null)) === null) return;
    if ((await mountsBelow(path)).length > 0) await unmountFileSystem(path);
  }

  async #mount(): Promise<FileHandle> {
    const target = this.#directory;
    await makeDirectories(target, 0o700);
    if ((await mountAt(target)) === null) {
      const options = ["mode=0700", "nosuid", "nodev", "noexec"];
      await mountFileSystem({ type: "tmpfs", source: "tmpfs", target, options });
    }
    await runProgram("mount", ["--make-shared", "--", target], mountTimeoutMs);
    // New sockets inherit the label.
    await this.#selinux?.relabel([target], this.#selinux.sharedLabel);
    return await open(target, "r");
  }
}
