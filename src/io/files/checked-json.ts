/**
 * Stores JSON records atomically together with their SHA-256 checksum, so that corruption is
 * detected.
 */
import { createHash } from "node:crypto";
import { rename, rm } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { readJson, writeFileAtomic } from "./atomic-files.ts";
import { isDiskFull } from "./disk-full.ts";
import { writeSmallFile } from "./small-files.ts";
import { replaceUsingSpareFile } from "./spare-files.ts";

/** Writes `value` to `path`, durably and atomically. Replacing a record needs no free space. */
export async function writeChecked(path: string, value: unknown): Promise<void> {
  const text = serializeRecord(value);
  try {
    await writeFileAtomic(path, text);
  } catch (error) {
    if (isDiskFull(error) && (await replaceUsingSpareFile(path, text).catch(() => false))) return;
    throw toWriteError(error, path);
  }
}

/**
 * Like `writeChecked`, but without fsync, so the record survives a process crash but not
 * necessarily a host crash. The directory must exist.
 */
export async function writeCheckedUnsynced(path: string, value: unknown): Promise<void> {
  const temporary = `${path}.tmp-${process.pid}`;
  try {
    await writeSmallFile(temporary, serializeRecord(value), { mode: 0o600 });
    await rename(temporary, path);
  } catch (error) {
    await rm(temporary, { force: true });
    throw toWriteError(error, path);
  }
}

/**
 * Reads a record. Returns null if the file does not exist, and throws an error that names the file
 * if it is corrupt.
 */
export async function readChecked(path: string): Promise<unknown> {
  const envelope = await readJson(path);
  if (envelope === null) return null;
  const record =
    typeof envelope === "object" ? (envelope as { sha256?: unknown; value?: unknown }) : {};
  if (record.value === undefined || record.sha256 !== checksum(JSON.stringify(record.value))) {
    throw failure(
      "internal",
      `reading ${path}: it is damaged (its checksum does not match); restore it from a backup, or remove it to start over`,
    );
  }
  return record.value;
}

/** Converts a disk-full error into a message for the user. Other errors are returned unchanged. */
export function toWriteError(error: unknown, path: string): unknown {
  if (!isDiskFull(error)) return error;
  const message = `writing ${path}: no space left on device; free some space, and try again`;
  return failure("internal", message, error);
}

function serializeRecord(value: unknown): string {
  const text = JSON.stringify(value);
  return `{"sha256":"${checksum(text)}","value":${text}}\n`;
}

function checksum(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}
