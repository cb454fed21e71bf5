/**
 * Compares the on-disk Raft logs of all managers offline. Entries with the same index and term must
 * be identical, and so must all committed entries.
 */
import { createHash } from "node:crypto";
import { dirname, join } from "node:path";
import { createNodeKeyFile } from "../../src/io/cluster/node-key-file.ts";
import { openDataKeyCipher } from "../../src/io/raft-log/data-key-cipher.ts";
import { openRaftLog } from "../../src/io/raft-log/raft-log.ts";
import { silentLog } from "../../src/lib/log.ts";
import { checkRaft } from "../../src/membership/recovery/raft-offline.ts";
import type { SavedState } from "../../src/raft/types.ts";
import type { FaultyManager } from "./manager.ts";

interface NamedLog {
  readonly name: string;
  readonly state: SavedState;
}

/**
 * Describes the errors that `shoal raft check` finds in each log, and the differences between logs.
 * The daemons must have exited, and the nodes must still exist.
 */
export async function disagreements(managers: readonly FaultyManager[]): Promise<string[]> {
  const found: string[] = [];
  const logs: NamedLog[] = [];
  for (const manager of managers) {
    const directories = manager.raftDirectories();
    const [directory] = directories;
    if (directory === undefined || directories.length > 1) {
      found.push(`${manager.name} has ${directories.length} Raft logs, not one`);
      continue;
    }
    try {
      const { problems } = await checkRaft({ path: directory, keyFile: null, unlockKey: null });
      for (const { file, offset, why } of problems)
        found.push(`the Raft log of ${manager.name}: ${file} at byte ${offset}: ${why}`);
      logs.push({ name: manager.name, state: await read(directory) });
    } catch (error) {
      found.push(`the Raft log of ${manager.name} cannot be read: ${String(error)}`);
    }
  }
  return [...found, ...differences(logs)];
}

async function read(directory: string): Promise<SavedState> {
  const keyFile = createNodeKeyFile(join(dirname(directory), "certificates", "swarm-node.pem"));
  const cipher = await openDataKeyCipher(keyFile);
  const log = await openRaftLog({ directory, log: silentLog, cipher });
  try {
    return await log.load();
  } finally {
    await log.close();
  }
}

function differences(logs: readonly NamedLog[]): string[] {
  const found: string[] = [];
  const known = new Map<
    number,
    { readonly log: NamedLog; term: number; readonly digest: string }
  >();
  for (const log of logs) {
    for (const { index, term, kind, data } of log.state.entries) {
      const digest = createHash("sha256").update(kind).update(data).digest("hex");
      const first = known.get(index);
      if (first === undefined) known.set(index, { log, term, digest });
      else if (first.term === term && first.digest !== digest)
        found.push(`entry ${index} of term ${term} differs on ${first.log.name} and ${log.name}`);
      // Logs may differ after the lower of their commit indexes.
      else if (first.term !== term && index <= Math.min(commitOf(first.log), commitOf(log)))
        found.push(
          `committed entry ${index} has term ${first.term} on ${first.log.name} and ${term} on ${log.name}`,
        );
    }
  }
  return found;
}

function commitOf({ state }: NamedLog): number {
  return state.hardState.commit;
}
