/** Reads and writes backup files for `shoal swarm backup` and `shoal swarm restore`. */
import { readFile } from "node:fs/promises";
import { writeFileAtomic } from "../../io/files/atomic-files.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { packBackup, unpackBackup } from "./backup-file.ts";

export { type BackupSummary, summarizeBackup } from "./backup-content.ts";

/**
 * Writes a backup that only its owner can read, atomically replacing any existing file. Returns its
 * size in bytes.
 */
export async function saveBackup(
  path: string,
  content: Uint8Array,
  passphrase: string | null,
): Promise<number> {
  const file = await packBackup(content, passphrase);
  try {
    await writeFileAtomic(path, file);
  } catch (error) {
    throw failure("unavailable", `writing the backup: ${errorMessage(error)}`, error);
  }
  return file.length;
}

/**
 * Returns the content of the backup at `path`. Throws an error that names the file if it is
 * unusable.
 */
export async function readBackupFile(path: string, passphrase: string | null): Promise<Uint8Array> {
  let file: Uint8Array;
  try {
    file = await readFile(path);
  } catch (error) {
    throw failure("not-found", `reading the backup: ${errorMessage(error)}`, error);
  }
  return await unpackBackup(file, path, passphrase);
}
