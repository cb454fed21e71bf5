/**
 * Inspects a Raft log that is not in use, and reports its contents, its problems and their
 * remedies. It does not modify the log.
 */
import { errorMessage } from "../../../lib/errors.ts";
import { silentLog } from "../../../lib/log.ts";
import type { HardState, Membership } from "../../../raft/types.ts";
import { findKey, type LogCipher } from "../cipher.ts";
import {
  decodeFrame,
  decodeSegmentHeader,
  frameAt,
  RECORD_HEADER_BYTES,
  SEGMENT_HEADER_BYTES,
} from "../format.ts";
import type { LogDisk } from "../log-disk.ts";
import {
  describeDecryptionFailure,
  findRecord,
  LogFileError,
  lostLogRemedy,
  missingKeyError,
  parseSegmentNumber,
  type Recovered,
  recover,
  SPARE_NAME,
  snapshotName,
  usedBytes,
} from "../recovery.ts";
import { openSnapshot, parseSnapshotFrame } from "../snapshot.ts";

/** An inclusive range of numbers. */
export interface Range {
  readonly first: number;
  readonly last: number;
}
export interface SegmentReport {
  readonly name: string;
  readonly bytes: number;
  readonly usedBytes: number;
  /** The numbers of the records with a valid checksum. */
  readonly records: Range | null;
  /**
   * The indexes of the entries in those records, including entries that were replaced later. Null
   * if there are none or they cannot be decrypted.
   */
  readonly indexes: Range | null;
  readonly terms: Range | null;
  readonly keyId: string | null;
}
export interface SnapshotReport {
  readonly name: string;
  readonly index: number;
  readonly term: number;
  readonly bytes: number;
  readonly keyId: string | null;
  readonly membership: Membership;
}
export interface LogProblem {
  readonly file: string;
  readonly offset: number;
  /**
   * The kind of problem.
   * - `torn`: the last write is incomplete.
   * - `leftover`: the file is no longer needed.
   * - `damage`: acknowledged data is corrupt or missing.
   * - `sealed`: the encryption key is not available.
   */
  readonly kind: "torn" | "leftover" | "damage" | "sealed";
  readonly why: string;
  readonly remedy: string;
  /** The data that would be lost by applying the remedy. */
  readonly loss: string;
}
export interface LogReport {
  readonly directory: string;
  readonly segments: readonly SegmentReport[];
  /**
   * The state that a manager would start from. Null if it would refuse to start, or if the
   * directory holds no log.
   */
  readonly state: {
    readonly hardState: HardState;
    readonly snapshot: SnapshotReport | null;
    readonly indexes: Range | null;
    readonly terms: Range | null;
  } | null;
  /** The IDs of all keys that encrypt files in the directory. */
  readonly keyIds: readonly string[];
  readonly problems: readonly LogProblem[];
  /**
   * The size of the preallocated spare segment. It is not a problem, and it is recreated if it is
   * missing.
   */
  readonly spareBytes: number;
}
/** The result of a check, which is also the input of `repairLog`. */
export interface CheckResult {
  readonly report: LogReport;
  readonly recovered: Recovered | null;
}

const leftoverRemedy = "The next start removes it; so does `shoal raft repair`.";

/**
 * Reads and checks the whole log. `cipher` decrypts it. Checksums are verified even without the
 * right key.
 */
export async function checkLog(disk: LogDisk, cipher: LogCipher | null): Promise<CheckResult> {
  const names = (await disk.list()).sort();
  const scanner = new LogScanner(disk, cipher);
  const segments = names.filter((name) => /^segment-\d{16}$/.test(name));
  for (const name of segments) await scanner.segment(name, name === segments.at(-1));
  for (const name of names.filter((fileName) => /^snapshot-/.test(fileName)))
    await scanner.snapshot(name);
  let recovered: Recovered | null = null;
  try {
    recovered = await recover(disk, silentLog, cipher);
  } catch (error) {
    // The scan reports every problem within a file. Add this error only if it is a problem that the
    // scan did not find, such as an inconsistency between files.
    const message = errorMessage(error);
    const isAlreadyReported =
      error instanceof LogFileError &&
      scanner.problems.some(
        ({ file, offset }) => error.path === file && (error.offset ?? offset) === offset,
      );
    if (!isAlreadyReported) scanner.addProblem(segments[0] ?? "", 0, "damage", message);
  }
  const spareBytes = names.includes(SPARE_NAME) ? (await disk.read(SPARE_NAME)).length : 0;
  const problems =
    recovered === null ? scanner.problems : findRecoverableProblems(disk, recovered, scanner);
  const state = recovered === null ? null : describeState(recovered, scanner);
  const keyIds = [...new Set([...scanner.segments, ...scanner.snapshots].flatMap(keyIdList))];
  const { segments: reports } = scanner;
  return {
    report: {
      directory: disk.path,
      segments: reports,
      state,
      keyIds,
      problems,
      spareBytes,
    },
    recovered,
  };
}

function keyIdList({ keyId }: { readonly keyId: string | null }): string[] {
  return keyId === null ? [] : [keyId];
}

/** Returns the problems of a usable log, which a manager would clean up when it starts. */
function findRecoverableProblems(
  disk: LogDisk,
  recovered: Recovered,
  scanner: LogScanner,
): LogProblem[] {
  const problems: LogProblem[] = [];
  const last = recovered.segments.at(-1);
  if (recovered.tornTailBytes > 0 && last !== undefined) {
    problems.push({
      file: `${disk.path}/${last.name}`,
      offset: recovered.writeOffset,
      kind: "torn",
      why: `${recovered.tornTailBytes} bytes are not a complete record: the last write was interrupted`,
      remedy: "The next start truncates it; so does `shoal raft repair`, which keeps a copy.",
      loss:
        scanner.tornRecordDescription ??
        `record ${recovered.nextRecord}, which was never acknowledged`,
    });
  }
  for (const name of recovered.leftovers) {
    const why = name.endsWith(".tmp")
      ? "an incomplete snapshot"
      : name.startsWith("segment")
        ? "a segment whose entries the snapshot covers"
        : "a snapshot that the log no longer uses";
    const file = `${disk.path}/${name}`;
    problems.push({
      file,
      offset: 0,
      kind: "leftover",
      why,
      remedy: leftoverRemedy,
      loss: "nothing",
    });
  }
  return problems;
}

function describeState(recovered: Recovered, scanner: LogScanner): NonNullable<LogReport["state"]> {
  const { entries, hardState } = recovered.state;
  const name = recovered.mark === null ? null : snapshotName(recovered.mark);
  const terms = entries.map(({ term }) => term);
  return {
    hardState,
    snapshot: scanner.snapshots.find((snapshot) => snapshot.name === name) ?? null,
    indexes: toRange(entries.map(({ index }) => index)),
    terms: toRange(terms),
  };
}

/** Reads the files one by one and collects their problems without stopping. */
class LogScanner {
  readonly segments: SegmentReport[] = [];
  readonly snapshots: SnapshotReport[] = [];
  readonly problems: LogProblem[] = [];
  /** A description of the torn last write, if its header is readable. */
  tornRecordDescription: string | null = null;
  readonly #disk: LogDisk;
  readonly #cipher: LogCipher | null;
  #nextSegment: number | null = null;
  #nextRecord: number | null = null;

  constructor(disk: LogDisk, cipher: LogCipher | null) {
    this.#disk = disk;
    this.#cipher = cipher;
  }

  /** The position of any data after the last valid record of the most recently scanned segment. */
  #trailingData: { readonly name: string; readonly offset: number } | null = null;

  addProblem(name: string, offset: number, kind: LogProblem["kind"], why: string): void {
    const remedy =
      kind === "sealed"
        ? "Specify the key file of this log with --key-file."
        : `It cannot be repaired: acknowledged data is missing. ${lostLogRemedy}`;
    const loss = "entries that other managers rely on";
    this.problems.push({ file: `${this.#disk.path}/${name}`, offset, kind, why, remedy, loss });
  }

  async segment(name: string, isLast: boolean): Promise<void> {
    const bytes = await this.#read(name);
    if (bytes === null) return;
    if (this.#nextSegment !== null && parseSegmentNumber(name) !== this.#nextSegment) {
      this.addProblem(
        name,
        0,
        "damage",
        `segment ${this.#nextSegment}, which belongs before it, is missing`,
      );
      this.#nextRecord = null;
    }
    this.#nextSegment = parseSegmentNumber(name) + 1;
    const header = decodeSegmentHeader(bytes);
    const isUnwritten =
      header === null && isLast && findRecord(bytes, SEGMENT_HEADER_BYTES, 0) === null;
    if (!isUnwritten && header?.number !== parseSegmentNumber(name)) {
      this.addProblem(name, 0, "damage", "the segment's header is broken");
    }
    if (isUnwritten && this.#trailingData !== null) {
      const { name: previousName, offset } = this.#trailingData;
      const record = `record ${this.#nextRecord ?? "?"}`;
      this.addProblem(
        previousName,
        offset,
        "damage",
        `${record} is broken, though ${name} was started after it`,
      );
    }
    const keyId = header?.keyId ?? null;
    const key = findKey(this.#cipher, keyId);
    if (key === undefined) this.#reportMissingKey(name, keyId ?? "");
    if (header !== null) this.#expectRecordNumber(name, SEGMENT_HEADER_BYTES, header.firstRecord);
    const numbers: number[] = [];
    const indexes: number[] = [];
    const terms: number[] = [];
    let position = SEGMENT_HEADER_BYTES;
    for (;;) {
      const frame = frameAt(bytes, position);
      if (frame === null) {
        const nextValidOffset = findRecord(bytes, position, this.#nextRecord ?? 0);
        if (nextValidOffset === null) break;
        this.addProblem(
          name,
          position,
          "damage",
          `record ${this.#nextRecord ?? "?"} is broken, though there is a good record at byte ${nextValidOffset}`,
        );
        this.#nextRecord = null;
        position = nextValidOffset;
        continue;
      }
      this.#expectRecordNumber(name, position, frame.number);
      this.#nextRecord = frame.number + 1;
      numbers.push(frame.number);
      const record = key === undefined || header === null ? undefined : decodeFrame(frame, key);
      if (record === null)
        this.addProblem(name, position, "damage", describeDecryptionFailure(keyId));
      for (const entry of record?.entries ?? []) {
        indexes.push(entry.index);
        terms.push(entry.term);
      }
      position = frame.nextOffset;
    }
    this.#trailingData = usedBytes(bytes) > position ? { name, offset: position } : null;
    if (isLast) this.tornRecordDescription = describeTornRecord(bytes, position, this.#nextRecord);
    this.segments.push({
      name,
      bytes: bytes.length,
      usedBytes: position,
      records: toRange(numbers),
      indexes: toRange(indexes),
      terms: toRange(terms),
      keyId,
    });
  }

  async snapshot(name: string): Promise<void> {
    if (name.endsWith(".tmp")) return;
    const bytes = await this.#read(name);
    if (bytes === null) return;
    const frame = parseSnapshotFrame(bytes);
    if (frame === null || snapshotName(frame) !== name) {
      this.addProblem(name, 0, "damage", "the snapshot's checksum does not match");
      return;
    }
    const key = findKey(this.#cipher, frame.keyId);
    const snapshot = key === undefined ? undefined : openSnapshot(frame, key);
    if (snapshot === undefined) this.#reportMissingKey(name, frame.keyId ?? "");
    if (snapshot === null)
      this.addProblem(name, 0, "damage", describeDecryptionFailure(frame.keyId));
    if (snapshot === null || snapshot === undefined) return;
    const { index, term, membership } = snapshot;
    this.snapshots.push({ name, index, term, membership, bytes: bytes.length, keyId: frame.keyId });
  }

  #expectRecordNumber(name: string, offset: number, number: number): void {
    if (this.#nextRecord !== null && this.#nextRecord !== number) {
      const why = `found record ${number} instead of record ${this.#nextRecord}: the records in between are missing or broken`;
      this.addProblem(name, offset, "damage", why);
    }
    this.#nextRecord = number;
  }

  #reportMissingKey(name: string, keyId: string): void {
    this.addProblem(
      name,
      0,
      "sealed",
      missingKeyError(`${this.#disk.path}/${name}`, keyId, this.#cipher).message,
    );
  }

  async #read(name: string): Promise<Uint8Array | null> {
    try {
      return await this.#disk.read(name);
    } catch (error) {
      this.addProblem(name, 0, "damage", `it cannot be read: ${errorMessage(error)}`);
      return null;
    }
  }
}

/** Describes a torn record based on its header. Returns null if the header is not plausible. */
function describeTornRecord(
  bytes: Uint8Array,
  position: number,
  expected: number | null,
): string | null {
  if (position + RECORD_HEADER_BYTES > bytes.length || expected === null) return null;
  const head = new DataView(bytes.buffer, bytes.byteOffset + position, RECORD_HEADER_BYTES);
  const number = Number(head.getBigUint64(16, true));
  const firstIndex = Number(head.getBigUint64(24, true));
  if (number !== expected || !Number.isSafeInteger(firstIndex)) return null;
  const content =
    firstIndex === 0 ? "a change of term, vote or snapshot" : `entries from ${firstIndex} on`;
  return `record ${number}: ${content}, never acknowledged (unless the disk corrupted it later, in which case other managers have it)`;
}

function toRange(numbers: readonly number[]): Range | null {
  if (numbers.length === 0) return null;
  let first = Number.MAX_SAFE_INTEGER;
  let last = 0;
  for (const number of numbers) {
    first = Math.min(first, number);
    last = Math.max(last, number);
  }
  return { first, last };
}
