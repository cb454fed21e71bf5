/** Backups as files of this machine: what `shoal swarm backup` and `restore` do. */
import { readFile } from "node:fs/promises";
import { writeFileAtomic } from "../../io/files/atomic-files.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { packBackup, unpackBackup } from "./backup-file.ts";

export { type BackupSummary, summaryOf } from "./backup-content.ts";

/** Writes the backup, readable by its owner alone; an older one in its place is replaced whole. Answers its size in bytes. */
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

/** The content of the backup at `path`. Throws naming it when it cannot be used. */
export async function readBackupFile(path: string, passphrase: string | null): Promise<Uint8Array> {
  let file: Uint8Array;
  try {
    file = await readFile(path);
  } catch (error) {
    throw failure("not-found", `reading the backup: ${errorMessage(error)}`, error);
  }
  return await unpackBackup(file, path, passphrase);
}
