/** Fills the staging directory of a restore. */
import { mkdir } from "node:fs/promises";
import { removeTree } from "../../../../io/files/remove-tree.ts";
import { failure } from "../../../../lib/errors.ts";
import type { AssignedRestore } from "../../../../wire/backups.ts";
import { parseBackupRepository } from "../../model/backup-repository.ts";
import type { BackupProgress } from "../../model/backup-snapshot.ts";
import type { BackupStore } from "../backup-store.ts";

/** Replaces the content of `directory` with a snapshot. The result is durable when it resolves. */
export async function restoreInto(
  store: BackupStore,
  source: AssignedRestore | undefined,
  directory: string,
  onBytesDone: (bytes: number) => void,
  signal: AbortSignal,
): Promise<void> {
  if (source === undefined) throw failure("not-found", "the secret of the repository was removed");
  const repository = parseBackupRepository(source.secret.name, source.secret.data);
  // An earlier attempt may have been interrupted by a restart of the daemon.
  await removeTree(directory);
  await mkdir(directory);
  const onProgress = ({ bytesDone }: BackupProgress) => onBytesDone(bytesDone);
  await store.restore({ repository, snapshot: source.snapshot, directory, onProgress }, signal);
}
