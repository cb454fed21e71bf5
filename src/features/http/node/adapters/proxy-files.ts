/**
 * Keeps the routes and keys of a node's proxy in memory, on the tmpfs for secrets. They survive a
 * restart of the daemon, which can then run the proxy without a manager.
 */
import { createHash } from "node:crypto";
import { chmod, chown, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ensureTmpfs } from "../../../../engine/adapters/containers/memory-files.ts";
import { makeDirectories } from "../../../../io/files/make-directories.ts";
import { listDirectory } from "../../../../io/files/own-files.ts";

/** The proxy's user and group. No distribution assigns this ID, and neither does systemd. */
export const proxyUserId = 60_800;

export interface ProxyDirectories {
  /** HAProxy's working directory. It also has the sockets of Shoal's own routes. */
  readonly config: string;
  readonly sockets: string;
  readonly rootfs: string;
}

export class ProxyFiles {
  readonly directories: ProxyDirectories;
  readonly #tmpfs: string;
  readonly #records: string;
  /** What the files contain, by key. */
  readonly #saved = new Map<string, unknown>();
  #isPrepared = false;

  constructor(execRoot: string) {
    this.#tmpfs = join(execRoot, "secrets");
    const path = (name: string) => join(this.#tmpfs, "http", name);
    this.#records = path("records");
    this.directories = { config: path("config"), sockets: path("sockets"), rootfs: path("rootfs") };
  }

  /** Creates the directories. */
  async prepare(): Promise<void> {
    if (this.#isPrepared) return;
    const { config, sockets } = this.directories;
    await ensureTmpfs(this.#tmpfs);
    for (const path of [this.#records, config, sockets]) await makeDirectories(path, 0o700);
    await chmod(config, 0o755);
    await chown(sockets, proxyUserId, proxyUserId);
    this.#isPrepared = true;
  }

  /** Returns the values that `save` last received. */
  async load(): Promise<ReadonlyMap<string, unknown>> {
    for (const name of await listDirectory(this.#records)) {
      if (!name.endsWith(".json")) continue;
      const [key, value] = JSON.parse(await readFile(join(this.#records, name), "utf8"));
      this.#saved.set(key, value);
    }
    return new Map(this.#saved);
  }

  /** Writes the values that are not the same objects as before, and removes the absent ones. */
  async save(records: ReadonlyMap<string, unknown>): Promise<void> {
    for (const [key, value] of records) {
      if (this.#saved.get(key) === value) continue;
      await this.prepare();
      const path = this.#getPath(key);
      await writeFile(`${path}.new`, JSON.stringify([key, value]), { mode: 0o600 });
      await rename(`${path}.new`, path);
      this.#saved.set(key, value);
    }
    for (const key of this.#saved.keys()) {
      if (records.has(key)) continue;
      await rm(this.#getPath(key), { force: true });
      this.#saved.delete(key);
    }
  }

  /** Removes the keys, the configuration and the sockets of a proxy that has stopped. */
  async removeConfig(): Promise<void> {
    const { config, sockets } = this.directories;
    for (const name of await listDirectory(sockets)) await rm(join(sockets, name), { force: true });
    for (const name of await listDirectory(config)) {
      if (!name.endsWith(".sock")) await rm(join(config, name), { recursive: true, force: true });
    }
  }

  #getPath(key: string): string {
    return join(this.#records, `${createHash("sha256").update(key).digest("hex")}.json`);
  }
}
