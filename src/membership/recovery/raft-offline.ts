/** Implements `shoal raft`, which finds the Raft log of a stopped node and checks or repairs it. */
import { readdir, stat } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import { createNodeKeyFile } from "../../io/cluster/node-key-file.ts";
import { lockDirectory, refuseIfLocked } from "../../io/files/directory-lock.ts";
import { openDataKeyCipher } from "../../io/raft-log/data-key-cipher.ts";
import { type OpenLogDisk, openLogDisk } from "../../io/raft-log/log-disk.ts";
import { type CheckResult, checkLog, type LogReport } from "../../io/raft-log/offline/check.ts";
import { planRepair, type RepairStep, repairLog } from "../../io/raft-log/offline/repair.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { parseUnlockKey } from "../../manager/ca/unlock-key.ts";
import { defaultDataRoot } from "../../model/defaults.ts";

export type {
  LogProblem,
  LogReport,
  Range,
  SegmentReport,
} from "../../io/raft-log/offline/check.ts";
export type { RepairStep } from "../../io/raft-log/offline/repair.ts";

export interface RaftFiles {
  /** A log directory or a node's data root. Null means the default data root. */
  readonly path: string | null;
  /** The key file. Null means the key file of the node that owns the log. */
  readonly keyFile: string | null;
  /** The swarm's unlock key for a locked key file, or null if none was provided. */
  readonly unlockKey: string | null;
}

/**
 * Reports the log's contents and problems without changing it. Throws ShoalError "not-found" if
 * there is no log, "conflict" if a process is using it, and "internal" if it cannot be read.
 */
export async function checkRaft(files: RaftFiles): Promise<LogReport> {
  const directory = await findLog(files.path);
  await refuseIfLocked(directory);
  return await withCheckedLog(directory, files, async (_disk, checkResult) => checkResult.report);
}

/**
 * Plans a repair and performs it if `confirm` returns true. Returns the log's directory and whether
 * it was repaired. Throws like `checkRaft`, and throws "failed-precondition" if the log cannot be
 * repaired.
 */
export async function repairRaft(
  files: RaftFiles,
  confirm: (directory: string, steps: readonly RepairStep[]) => boolean,
): Promise<{ readonly directory: string; readonly done: boolean }> {
  const directory = await findLog(files.path);
  const unlock = await lockDirectory(directory);
  try {
    return await withCheckedLog(directory, files, async (disk, checkResult) => {
      const steps = planRepair(checkResult);
      const done = confirm(directory, steps) && steps.length > 0;
      if (done) await repairLog(disk, checkResult);
      return { directory, done };
    });
  } finally {
    await unlock();
  }
}

async function withCheckedLog<T>(
  directory: string,
  files: RaftFiles,
  work: (disk: OpenLogDisk, checkResult: CheckResult) => Promise<T>,
): Promise<T> {
  const keyPath = files.keyFile ?? join(dirname(directory), "certificates", "swarm-node.pem");
  if (files.keyFile !== null) await requirePathType(files.keyFile, "isFile");
  const keyFile = createNodeKeyFile(resolve(keyPath));
  if (files.unlockKey !== null && !(await keyFile.unlock(parseUnlockKey(files.unlockKey)))) {
    throw failure("unauthorized", `reading ${keyFile.path}: it is locked with another unlock key`);
  }
  if (await keyFile.isLocked()) {
    throw failure(
      "unauthorized",
      `reading ${keyFile.path}: it is locked; give the swarm's unlock key with --unlock-key`,
    );
  }
  const cipher = await openDataKeyCipher(keyFile);
  const disk = await openLogDisk(directory);
  try {
    return await work(disk, await checkLog(disk, cipher));
  } finally {
    await disk.close();
  }
}

/**
 * Returns `path` if it contains a log. Otherwise treats it as a data root and returns the only log
 * in it.
 */
async function findLog(path: string | null): Promise<string> {
  const directory = resolve(path ?? defaultDataRoot);
  await requirePathType(directory, "isDirectory");
  const names = await readdir(directory);
  if (names.some((name) => /^(segment|snapshot)-\d/.test(name))) return directory;
  const swarm = join(directory, "swarm");
  const logs = (await readdir(swarm).catch(() => [] as string[])).filter((name) =>
    name.startsWith("raft-"),
  );
  const [firstLog] = logs;
  if (firstLog !== undefined && logs.length === 1) return join(swarm, firstLog);
  throw failure(
    "not-found",
    logs.length === 0
      ? `${directory} holds no raft log: give the directory of one, or the data root of a manager`
      : `${swarm} holds ${logs.length} raft logs (${logs.join(", ")}): give the directory of one`,
  );
}

async function requirePathType(path: string, kind: "isFile" | "isDirectory"): Promise<void> {
  try {
    if ((await stat(path))[kind]()) return;
  } catch (error) {
    throw failure("not-found", `reading ${path}: ${errorMessage(error)}`, error);
  }
  throw failure("not-found", `${path} is not a ${kind === "isFile" ? "file" : "directory"}`);
}
