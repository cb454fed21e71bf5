/**
 * The worker's LevelDB database in DATA_ROOT/worker. Writes are atomic batches, with a checksum for
 * each record and one for the whole database. While the disk is full or read-only, changes are kept
 * in memory, and they are written together once it accepts them.
 */
import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { access, cp, mkdir, open, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Level } from "level";
import { usableBytes } from "../../io/files/disk-full.ts";
import { makeDirectories } from "../../io/files/make-directories.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { type Log, silentLog } from "../../lib/log.ts";
import { isDiskUnwritable } from "../../lib/system-errors.ts";
import { completeTask } from "../../model/complete.ts";
import { defaultDataPathPort } from "../../model/defaults.ts";
import type { Network } from "../../model/network.ts";
import type { TaskStatus } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { completePeer } from "../../wire/complete-assignments.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import type { WorkerDb, WorkerState } from "../worker-db.ts";

/**
 * The free space that a write requires, which is enough for LevelDB's next table. LevelDB must
 * never run out of space. If one write is incomplete, LevelDB discards all later writes when it is
 * reopened.
 */
const workerDbReserveBytes: number = 8 * 1024 * 1024;
/**
 * How long a successful free space check stays valid. The reserve is far larger than what can be
 * written in that time.
 */
const spaceCheckValidMs = 100;
/** The interval between attempts to write changes that are only in memory. */
const retryIntervalMs = 2_000;
/** The size of the checksum over all records. */
const checksumBytes = 16;
/**
 * The key of the record that holds the last batch's sequence number and the checksum over all other
 * records.
 */
const headKey = "head";
const kinds = ["task", "status", "network", "peer", "endpoint", "setting"] as const;
type Kind = (typeof kinds)[number];

export interface WorkerDbOptions {
  /** A directory on another file system, in which a copy of an unwritable database is read. */
  readonly scratchDirectory?: string;
  readonly log?: Log;
}

/**
 * Opens the database in `directory`. If it is corrupt, throws ShoalError("internal") with the path
 * and a remedy instead of loading partial data.
 */
export async function openWorkerDb(
  directory: string,
  options: WorkerDbOptions = {},
): Promise<WorkerDb> {
  const db = new LevelWorkerDb(directory, options);
  await db.open();
  return db;
}

interface Change {
  readonly key: string;
  /** The new value, or null to delete the record. */
  readonly value: unknown;
}

/** Changes that are written together. The last value for each key wins. */
interface Batch {
  readonly values: Map<string, unknown>;
  sync: boolean;
  readonly done: Promise<void>;
}

class LevelWorkerDb implements WorkerDb {
  readonly #directory: string;
  readonly #scratchDirectory: string;
  readonly #log: Log;
  /** Null while the database cannot be written. */
  #database: Level<string, string> | null = null;
  /** The keys whose current values are only in memory. */
  readonly #unsavedKeys = new Set<string>();
  #isDeferring = false;
  #isClosed = false;
  #retryTimer: NodeJS.Timeout | undefined;
  /**
   * The text of every record, so that the checksum can be updated without reading from the
   * database.
   */
  readonly #records = new Map<string, string>();
  #checksum: Buffer = Buffer.alloc(checksumBytes);
  #sequence = 0;
  #lastWrite: Promise<void> = Promise.resolve();
  /** The batch that is still collecting changes. */
  #nextBatch: Batch | null = null;
  /** The time, from performance.now(), until which the last free space check is valid. */
  #spaceCheckedUntil = 0;

  constructor(directory: string, options: WorkerDbOptions) {
    this.#directory = directory;
    this.#scratchDirectory = options.scratchDirectory ?? tmpdir();
    this.#log = options.log ?? silentLog;
  }

  async open(): Promise<void> {
    await makeDirectories(this.#directory, 0o700);
    const sequenceRecord = await this.#readSequenceFile();
    const path = join(this.#directory, "db");
    const exists = await access(join(path, "CURRENT")).then(
      () => true,
      () => false,
    );
    if (sequenceRecord !== null && sequenceRecord.sequence > 0 && !exists)
      throw this.#corruptionError("its files are missing");
    try {
      await this.#requireFreeSpace();
      this.#database = await this.#openAndRead(path);
    } catch (error) {
      if (!(error instanceof ShoalError && error.code === "unavailable")) throw error;
      if (exists) await this.#readCopy(path);
      this.#deferWrites(error);
    }
    if (sequenceRecord !== null && sequenceRecord.sequence > this.#sequence) {
      const missing = sequenceRecord.sequence - this.#sequence;
      // A power loss can drop the newest unsynced writes. Within one boot or after a clean
      // shutdown, no write may be missing.
      if (sequenceRecord.clean || sequenceRecord.boot === (await bootId())) {
        clearTimeout(this.#retryTimer);
        await this.#database?.close();
        throw this.#corruptionError(`its last ${missing} writes are missing`);
      }
    }
    if (this.#database !== null) await this.#writeSequenceFile(false);
  }

  /** Throws ShoalError("unavailable") if LevelDB cannot write the files that it creates on opening. */
  async #openAndRead(path: string): Promise<Level<string, string>> {
    const level = new Level(path, { valueEncoding: "utf8" });
    try {
      await level.open();
      await this.#readAll(level);
      return level;
    } catch (error) {
      if (level.status === "open") await level.close();
      const cause = error instanceof Error ? error.cause : undefined;
      if ((cause as { code?: unknown } | undefined)?.code === "LEVEL_LOCKED") {
        throw failure(
          "conflict",
          `opening ${this.#directory}: another shoald is using it; stop that daemon first`,
          error,
        );
      }
      if (error instanceof ShoalError) throw error;
      const reason = errorMessage(cause ?? error);
      if (isDiskUnwritable(reason))
        throw failure("unavailable", `opening ${path}: ${reason}`, error);
      throw this.#corruptionError(reason, error);
    }
  }

  /** Reads the records from a copy, because LevelDB cannot open a database without writing to it. */
  async #readCopy(path: string): Promise<void> {
    const scratch = join(this.#scratchDirectory, "shoal-worker-db");
    await rm(scratch, { recursive: true, force: true });
    await mkdir(scratch, { mode: 0o700 });
    try {
      await cp(path, join(scratch, "db"), { recursive: true });
      await (await this.#openAndRead(join(scratch, "db"))).close();
    } finally {
      await rm(scratch, { recursive: true, force: true });
    }
  }

  async load(): Promise<WorkerState> {
    // Wait for pending writes, so that they are included.
    await this.#lastWrite;
    const recordsOfKind = <T>(kind: Kind): readonly T[] =>
      [...this.#records]
        .filter(([key]) => key.startsWith(`${kind}/`))
        .map(([, text]) => JSON.parse(text) as T);
    const readSetting = (name: string, fallback: number) => {
      const text = this.#records.get(`setting/${name}`);
      return text === undefined ? fallback : (JSON.parse(text) as number);
    };
    return {
      revision: readSetting("revision", 0),
      dataPathPort: readSetting("dataPathPort", defaultDataPathPort),
      tasks: recordsOfKind<AssignedTask>("task").map(completeTask),
      statuses: recordsOfKind<{ readonly taskId: string; readonly status: TaskStatus }>("status"),
      networks: recordsOfKind<Network>("network"),
      peers: recordsOfKind<NetworkPeer>("peer").map(completePeer),
      endpoints: recordsOfKind<ServiceEndpoint>("endpoint"),
    };
  }

  saveAssignment(change: Parameters<WorkerDb["saveAssignment"]>[0]): Promise<void> {
    return this.#write(
      [
        ...change.putTasks.map((item) => createChange("task", item.id, item)),
        ...change.putNetworks.map((item) => createChange("network", item.id, item)),
        ...change.removeNetworks.map((id) => createChange("network", id, null)),
        ...change.putPeers.map((item) => createChange("peer", item.key, item)),
        ...change.removePeers.map((key) => createChange("peer", key, null)),
        ...change.putEndpoints.map((item) => createChange("endpoint", item.key, item)),
        ...change.removeEndpoints.map((key) => createChange("endpoint", key, null)),
        createChange("setting", "revision", change.revision),
      ],
      false,
    );
  }

  saveDataPathPort(port: number): Promise<void> {
    return this.#write([createChange("setting", "dataPathPort", port)], false);
  }

  saveStatus(taskId: string, status: TaskStatus): Promise<void> {
    return this.#write(
      [createChange("status", taskId, { taskId, status })],
      isTerminal(status.state),
    );
  }

  forgetTask(taskId: string): Promise<void> {
    return this.#write(
      [createChange("task", taskId, null), createChange("status", taskId, null)],
      false,
    );
  }

  async close(): Promise<void> {
    if (this.#isClosed) return;
    const flushed = this.#write([], true);
    this.#isClosed = true;
    await flushed;
    clearTimeout(this.#retryTimer);
    try {
      if (this.#database === null) return;
      await this.#database.close();
      await this.#writeSequenceFile(true);
      await this.#sequenceFile?.sync();
    } catch (error) {
      if (!isDiskUnwritable(error)) throw error;
    } finally {
      await this.#sequenceFile?.close();
      this.#sequenceFile = null;
    }
  }

  #sequenceFile: Awaited<ReturnType<typeof open>> | null = null;

  /**
   * Adds the changes to the next batch. Writes that arrive while a batch is in flight share the
   * next one.
   */
  #write(changes: readonly Change[], sync: boolean): Promise<void> {
    if (this.#isClosed)
      return Promise.reject(failure("internal", `writing to ${this.#directory}: it is closed`));
    if (this.#nextBatch === null) {
      const batch: Batch = {
        values: new Map(),
        sync: false,
        done: this.#lastWrite.then(() => {
          this.#nextBatch = null;
          return this.#writeBatch(batch);
        }),
      };
      this.#nextBatch = batch;
      this.#lastWrite = batch.done.catch(() => {});
    }
    for (const { key, value } of changes) this.#nextBatch.values.set(key, value);
    this.#nextBatch.sync ||= sync;
    return this.#nextBatch.done;
  }

  async #writeBatch({ values, sync }: Batch): Promise<void> {
    for (const [key, value] of values) {
      this.#setRecord(key, value === null ? undefined : JSON.stringify(value));
      this.#unsavedKeys.add(key);
    }
    if (this.#unsavedKeys.size === 0) return;
    try {
      await this.#saveUnsavedKeys(sync || this.#isDeferring);
    } catch (error) {
      // LevelDB must not append to a log whose last write is incomplete, so it is opened again.
      await this.#database?.close().catch(() => {});
      this.#database = null;
      this.#deferWrites(error);
      return;
    }
    if (this.#isDeferring) this.#log.info({}, "the worker's database is up to date again");
    this.#isDeferring = false;
  }

  async #saveUnsavedKeys(sync: boolean): Promise<void> {
    await this.#requireFreeSpace();
    this.#database ??= new Level(join(this.#directory, "db"), { valueEncoding: "utf8" });
    if (this.#database.status !== "open") await this.#database.open();
    const operations = [...this.#unsavedKeys].map((key) => {
      const text = this.#records.get(key);
      return text === undefined
        ? ({ type: "del", key } as const)
        : ({ type: "put", key, value: `${shortChecksum(key, text)}${text}` } as const);
    });
    const head = `${this.#sequence + 1} ${this.#checksum.toString("hex")}`;
    await this.#database.batch([...operations, { type: "put", key: headKey, value: head }], {
      sync,
    });
    this.#unsavedKeys.clear();
    this.#sequence++;
    await this.#writeSequenceFile(false);
  }

  #deferWrites(error: unknown): void {
    if (!this.#isDeferring) {
      this.#log.warn(
        { directory: this.#directory, error: errorMessage(error) },
        "the worker's database cannot be written; its changes stay in memory until it can",
      );
    }
    this.#isDeferring = true;
    clearTimeout(this.#retryTimer);
    this.#retryTimer = setTimeout(() => void this.#write([], true), retryIntervalMs).unref();
  }

  /**
   * Sets or removes a record and updates the total checksum, which is the XOR of all records'
   * checksums.
   */
  #setRecord(key: string, text: string | undefined): void {
    const old = this.#records.get(key);
    if (old !== undefined) this.#checksum = xor(this.#checksum, recordChecksum(key, old));
    if (text === undefined) {
      this.#records.delete(key);
      return;
    }
    this.#records.set(key, text);
    this.#checksum = xor(this.#checksum, recordChecksum(key, text));
  }

  async #readAll(level: Level<string, string>): Promise<void> {
    let head = "";
    for await (const [key, value] of level.iterator()) {
      if (key === headKey) {
        head = value;
        continue;
      }
      const text = value.slice(shortChecksumDigits);
      const kind = key.slice(0, key.indexOf("/"));
      if (
        !kinds.some((known) => known === kind) ||
        value !== `${shortChecksum(key, text)}${text}`
      ) {
        throw this.#corruptionError(`record ${JSON.stringify(key)} does not match its checksum`);
      }
      this.#setRecord(key, text);
    }
    if (head === "" && this.#records.size === 0) return;
    const [sequence = "", sum = ""] = head.split(" ");
    if (!/^\d+$/.test(sequence) || sum !== this.#checksum.toString("hex")) {
      throw this.#corruptionError("some of its records are missing or outdated");
    }
    this.#sequence = Number(sequence);
  }

  async #requireFreeSpace(): Promise<void> {
    if (performance.now() < this.#spaceCheckedUntil) return;
    const freeBytes = await usableBytes(this.#directory);
    if (freeBytes >= workerDbReserveBytes) {
      this.#spaceCheckedUntil = performance.now() + spaceCheckValidMs;
      return;
    }
    throw failure(
      "unavailable",
      `no space left on device: ${freeBytes} bytes are free, and ${workerDbReserveBytes} are needed`,
    );
  }

  get #sequenceFilePath(): string {
    return join(this.#directory, "sequence");
  }

  /** Reads the file next to the database that records the sequence number of its last write. */
  async #readSequenceFile(): Promise<{
    readonly sequence: number;
    readonly boot: string;
    readonly clean: boolean;
  } | null> {
    let text: string;
    try {
      text = await readFile(this.#sequenceFilePath, "utf8");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return null;
      throw this.#corruptionError(errorMessage(error), error);
    }
    const match = /^(\d{16}) (\S+) (open |clean)\n/.exec(text);
    // The file is incomplete after a power loss, so ignore it.
    if (match === null) return null;
    return { sequence: Number(match[1]), boot: match[2] ?? "", clean: match[3] === "clean" };
  }

  async #writeSequenceFile(isCleanShutdown: boolean): Promise<void> {
    const text = `${String(this.#sequence).padStart(16, "0")} ${await bootId()} ${isCleanShutdown ? "clean" : "open "}\n`;
    // Overwrite the file in place with text of a fixed length. That needs no free space, so a full
    // disk cannot prevent a node from stopping.
    this.#sequenceFile ??= await open(
      this.#sequenceFilePath,
      constants.O_RDWR | constants.O_CREAT,
      0o600,
    );
    await this.#sequenceFile.write(text, 0);
  }

  #corruptionError(reason: string, cause?: unknown): Error {
    return failure(
      "internal",
      `opening the worker's database ${this.#directory}: it is damaged (${reason}); restore the directory from a backup, or move it away: the managers then assign this node's tasks again, and running containers are adopted`,
      cause,
    );
  }
}

function createChange(kind: Kind, id: string, value: unknown): Change {
  return { key: `${kind}/${id}`, value };
}

const shortChecksumDigits = 16;

function shortChecksum(key: string, text: string): string {
  return recordChecksum(key, text).toString("hex").slice(0, shortChecksumDigits);
}

function recordChecksum(key: string, text: string): Buffer {
  return createHash("sha256").update(`${key}\n${text}`).digest().subarray(0, checksumBytes);
}

function xor(a: Buffer, b: Buffer): Buffer {
  return Buffer.from(a.map((byte, index) => byte ^ (b[index] ?? 0)));
}

let cachedBootId: string | null = null;

/** Returns the kernel's ID for the current boot. */
async function bootId(): Promise<string> {
  cachedBootId ??= (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim();
  return cachedBootId;
}
