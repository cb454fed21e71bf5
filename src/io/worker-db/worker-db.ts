/**
 * The worker's LevelDB database in DATA_ROOT/worker. Writes are atomic batches, with a checksum for
 * each record and one for the whole database.
 */
import { createHash } from "node:crypto";
import { constants } from "node:fs";
import { access, mkdir, open, readFile, statfs } from "node:fs/promises";
import { join } from "node:path";
import { Level } from "level";
import { present } from "../../lib/assert.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { completeTask } from "../../model/complete.ts";
import { defaultDataPathPort } from "../../model/defaults.ts";
import type { Network } from "../../model/network.ts";
import type { TaskStatus } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { completePeer } from "../../wire/complete-assignments.ts";
import type { AssignedTask, NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import type { WorkerDb, WorkerState } from "../../worker/worker-db.ts";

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
/** The size of the checksum over all records. */
const checksumBytes = 16;
/**
 * The key of the record that holds the last batch's sequence number and the checksum over all other
 * records.
 */
const headKey = "head";
const kinds = ["task", "status", "network", "peer", "endpoint", "setting"] as const;
type Kind = (typeof kinds)[number];

/**
 * Opens the database in `directory`. If it is corrupt, throws ShoalError("internal") with the path
 * and a remedy instead of loading partial data.
 */
export async function openWorkerDb(directory: string): Promise<WorkerDb> {
  const db = new LevelWorkerDb(directory);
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
  #database: Level<string, string> | null = null;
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

  constructor(directory: string) {
    this.#directory = directory;
  }

  async open(): Promise<void> {
    await mkdir(this.#directory, { recursive: true, mode: 0o700 });
    const sequenceRecord = await this.#readSequenceFile();
    const exists = await access(join(this.#directory, "db", "CURRENT")).then(
      () => true,
      () => false,
    );
    await this.#requireFreeSpace("opening");
    if (sequenceRecord !== null && sequenceRecord.sequence > 0 && !exists)
      throw this.#corruptionError("its files are missing");
    // Construct the database only after these checks, because it opens and creates its files
    // immediately.
    this.#database = new Level(join(this.#directory, "db"), { valueEncoding: "utf8" });
    try {
      await this.#level.open();
      await this.#readAll();
    } catch (error) {
      if (this.#level.status === "open") await this.#level.close();
      const cause = error instanceof Error ? error.cause : undefined;
      if ((cause as { code?: unknown } | undefined)?.code === "LEVEL_LOCKED") {
        throw failure(
          "conflict",
          `opening ${this.#directory}: another shoald is using it; stop that daemon first`,
          error,
        );
      }
      if (error instanceof ShoalError) throw error;
      throw this.#corruptionError(
        cause === undefined ? errorMessage(error) : errorMessage(cause),
        error,
      );
    }
    if (sequenceRecord !== null && sequenceRecord.sequence > this.#sequence) {
      const missing = sequenceRecord.sequence - this.#sequence;
      // A power loss can drop the newest unsynced writes. Within one boot or after a clean
      // shutdown, no write may be missing.
      if (sequenceRecord.clean || sequenceRecord.boot === (await bootId())) {
        await this.#level.close();
        throw this.#corruptionError(`its last ${missing} writes are missing`);
      }
    }
    await this.#writeSequenceFile(false);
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
    await this.#lastWrite;
    await this.#level.close();
    await this.#writeSequenceFile(true);
    await this.#sequenceFile?.sync();
    await this.#sequenceFile?.close();
    this.#sequenceFile = null;
  }

  #sequenceFile: Awaited<ReturnType<typeof open>> | null = null;

  /**
   * Adds the changes to the next batch. Writes that arrive while a batch is in flight share the
   * next one.
   */
  #write(changes: readonly Change[], sync: boolean): Promise<void> {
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
    await this.#requireFreeSpace("writing to");
    const previousRecords = [...values.keys()].map((key) => [key, this.#records.get(key)] as const);
    const operations = [...values].map(([key, value]) => {
      const text = value === null ? undefined : JSON.stringify(value);
      this.#setRecord(key, text);
      return text === undefined
        ? ({ type: "del", key } as const)
        : ({ type: "put", key, value: `${shortChecksum(key, text)}${text}` } as const);
    });
    const head = `${this.#sequence + 1} ${this.#checksum.toString("hex")}`;
    try {
      await this.#level.batch([...operations, { type: "put", key: headKey, value: head }], {
        sync,
      });
    } catch (error) {
      for (const [key, text] of previousRecords) this.#setRecord(key, text);
      throw failure(
        "internal",
        `writing to ${this.#directory}: ${errorMessage(error)}; is its disk full?`,
        error,
      );
    }
    this.#sequence++;
    await this.#writeSequenceFile(false);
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

  async #readAll(): Promise<void> {
    let head = "";
    for await (const [key, value] of this.#level.iterator()) {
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

  async #requireFreeSpace(operation: string): Promise<void> {
    if (performance.now() < this.#spaceCheckedUntil) return;
    const { bavail, bsize } = await statfs(this.#directory);
    if (bavail * bsize >= workerDbReserveBytes) {
      this.#spaceCheckedUntil = performance.now() + spaceCheckValidMs;
      return;
    }
    throw failure(
      "unavailable",
      `${operation} ${this.#directory}: no space left on device: ${bavail * bsize} bytes are free, and ${workerDbReserveBytes} are needed; free some space`,
    );
  }

  get #level(): Level<string, string> {
    return present(this.#database, "an open database");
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
