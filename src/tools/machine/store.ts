/**
 * Stores machine records atomically in `STORAGE/machines/NAME/machine.json`, and provides a lock
 * for each machine.
 */
import { createHash } from "node:crypto";
import { mkdirSync, realpathSync } from "node:fs";
import { mkdir, open, readdir, readFile, rename, rm } from "node:fs/promises";
import { homedir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { withLock } from "../../io/host/lock.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { socketPathBytesMax } from "./limits.ts";
import { checkMachineName, type MachineRecord, parseRecord } from "./record.ts";

/**
 * Returns the storage path: `option` (--storage-path), MACHINE_STORAGE_PATH or ~/.shoal/machine, in
 * that order.
 */
export function storagePath(
  option: string | null,
  env: Readonly<Record<string, string | undefined>>,
): string {
  return resolve(option ?? (env["MACHINE_STORAGE_PATH"] || join(homedir(), ".shoal", "machine")));
}

/** Settings that all machines of one storage path share. */
export interface NetworkRecord {
  readonly version: 1;
  readonly subnet: string;
}

export class MachineStore {
  /** The absolute storage path, with symlinks resolved. */
  readonly path: string;
  /** An eight-digit hex hash of the path, used in namespace and cgroup names. */
  readonly hash: string;

  /** Creates the directory if it does not exist. */
  constructor(path: string) {
    mkdirSync(path, { recursive: true, mode: 0o711 });
    this.path = realpathSync(path);
    this.hash = createHash("sha256").update(this.path).digest("hex").slice(0, 8);
  }

  /**
   * The directory of the TLS certificates for TCP APIs. The client files have the names that Docker
   * expects.
   */
  get certificates(): string {
    return join(this.path, "certs");
  }
  /** Returns the directory that holds all of a machine's files. */
  directory(name: string): string {
    return join(this.path, "machines", name);
  }
  /** Returns the path of the machine's API socket on this host. */
  socket(name: string): string {
    return join(this.directory(name), "docker.sock");
  }
  /** Throws `invalid` if the machine's socket path is too long to bind. */
  checkSocketPath(name: string): void {
    const bytes = Buffer.byteLength(this.socket(name));
    if (bytes > socketPathBytesMax) {
      throw failure(
        "invalid",
        `machine ${name}: the path of its socket, ${this.socket(name)}, has ${bytes} bytes and Linux allows ${socketPathBytesMax}; choose a shorter --storage-path or name`,
      );
    }
  }

  /** Returns the sorted names of all machines that have a directory. */
  async names(): Promise<string[]> {
    try {
      const entries = await readdir(join(this.path, "machines"), { withFileTypes: true });
      const names = entries.filter((entry) => entry.isDirectory()).map((entry) => entry.name);
      return names.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
    } catch (error) {
      if (isNotFoundError(error)) return [];
      throw error;
    }
  }
  /** Returns the record, or null if there is none. Throws `internal` if the file is corrupt. */
  async find(name: string): Promise<MachineRecord | null> {
    const file = join(this.directory(name), "machine.json");
    let text: string;
    try {
      text = await readFile(file, "utf8");
    } catch (error) {
      if (isNotFoundError(error)) return null;
      throw error;
    }
    return parseRecord(text, file);
  }
  /** Returns the record. Throws `not-found` with docker-machine's message. */
  async get(name: string): Promise<MachineRecord> {
    checkMachineName(name);
    const record = await this.find(name);
    if (record === null)
      throw failure(
        "not-found",
        `Docker machine "${name}" does not exist. Use "shoal machine ls" to list machines. Use "shoal machine create" to add a new one.`,
      );
    return record;
  }
  /**
   * Returns all readable records. `onError` is called for each unreadable one; without it, the
   * error is thrown.
   */
  async list(onError?: (name: string, error: Error) => void): Promise<MachineRecord[]> {
    const records: MachineRecord[] = [];
    for (const name of await this.names()) {
      try {
        const record = await this.find(name);
        if (record !== null) records.push(record);
      } catch (error) {
        if (onError === undefined) throw error;
        onError(name, error instanceof Error ? error : new Error(errorMessage(error)));
      }
    }
    return records;
  }
  /** Saves the record atomically and durably. */
  async save(record: MachineRecord): Promise<void> {
    const directory = this.directory(record.name);
    await this.rejectForeignDirectory(record.name);
    await mkdir(directory, { recursive: true, mode: 0o711 });
    await saveAtomically(join(directory, "machine.json"), `${JSON.stringify(record, null, 2)}\n`);
  }
  /**
   * Throws `conflict` if the machine's directory has files but no record, for example because
   * docker-machine created it.
   */
  async rejectForeignDirectory(name: string): Promise<void> {
    const directory = this.directory(name);
    const entries = await readdir(directory).catch((): string[] => []);
    if (entries.length === 0 || entries.some((entry) => entry.startsWith("machine.json"))) return;
    throw failure(
      "conflict",
      `machine ${name}: ${directory} has no machine.json, so Shoal cannot tell that it created these files; move or remove the directory yourself`,
    );
  }
  /** Removes the machine's directory and its contents, if it exists. */
  async remove(name: string): Promise<void> {
    const directory = this.directory(name);
    // Remove the record last, so that an interrupted removal can be retried.
    for (const entry of await readdir(directory).catch((): string[] => [])) {
      if (entry === "machine.json") continue;
      await rm(join(directory, entry), { recursive: true, force: true });
    }
    await rm(directory, { recursive: true, force: true });
  }

  /** Returns the shared network settings, or null if no machine exists yet. */
  async network(): Promise<NetworkRecord | null> {
    const file = join(this.path, "network.json");
    let text: string;
    try {
      text = await readFile(file, "utf8");
    } catch (error) {
      if (isNotFoundError(error)) return null;
      throw error;
    }
    const value = JSON.parse(text) as Partial<NetworkRecord>;
    if (value.version !== 1 || typeof value.subnet !== "string") {
      throw failure("internal", `reading ${file}: it is not a version 1 network record; remove it`);
    }
    return { version: 1, subnet: value.subnet };
  }
  async saveNetwork(network: NetworkRecord): Promise<void> {
    await saveAtomically(join(this.path, "network.json"), `${JSON.stringify(network)}\n`);
  }
  async removeNetwork(): Promise<void> {
    await rm(join(this.path, "network.json"), { force: true });
  }

  /** Runs `work` while holding the machine's lock. */
  async withMachineLock<T>(name: string, work: () => Promise<T>): Promise<T> {
    return await withLock(`machine ${name} in ${this.path}`, work);
  }
  /**
   * Runs `work` while holding the lock for address allocation and the switch of this storage path.
   */
  async withNetworkLock<T>(work: () => Promise<T>): Promise<T> {
    return await withLock(`the machine network of ${this.path}`, work);
  }
}

/** Replaces `file` atomically, so that after a crash it has either the old or the new contents. */
export async function saveAtomically(file: string, text: string): Promise<void> {
  const temporary = `${file}.tmp-${process.pid}`;
  const handle = await open(temporary, "w", 0o600);
  try {
    await handle.writeFile(text);
    await handle.sync();
  } finally {
    await handle.close();
  }
  await rename(temporary, file);
  const directory = await open(dirname(file), "r");
  try {
    await directory.sync();
  } finally {
    await directory.close();
  }
}

/** Returns whether the error is ENOENT. */
export function isNotFoundError(error: unknown): boolean {
  return error instanceof Error && (error as NodeJS.ErrnoException).code === "ENOENT";
}
