/**
 * Locks a directory for one process at a time. A lock is recovered if its owner dies without
 * releasing it. The lock has two parts: flock(2) on the directory, which needs no disk space, and
 * a file that names the owner, which is the only part that earlier releases know.
 */
import { link, open, readFile, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { failure } from "../../lib/errors.ts";
import { execute } from "../programs/execute.ts";
import { isDiskUnwritable } from "./disk-full.ts";

const lockFileName = "lock";
const flockTimeoutMs = 10_000;
/** The kernel releases the lock of a killed process only when its last thread has exited. */
const flockAttemptsMax = 10;
const flockRetryMs = 50;

/**
 * Locks `directory` and returns a function that releases the lock. Throws ShoalError("conflict")
 * with the owner's PID if a running process holds it. A stale lock is taken over.
 */
export async function lockDirectory(directory: string): Promise<() => Promise<void>> {
  await refuseIfLockFileIsHeld(directory);
  const unlock = await takeKernelLock(directory);
  try {
    const removeFile = await writeLockFile(directory).catch((error: unknown) => {
      if (unlock === null || !isDiskUnwritable(error)) throw error;
      return null;
    });
    return async () => {
      // A lock file that cannot be removed becomes stale when this process exits.
      await removeFile?.().catch(() => {});
      await unlock?.();
    };
  } catch (error) {
    await unlock?.();
    throw error;
  }
}

/**
 * Locks the directory with flock(1), because Node.js has no flock(2). The lock belongs to the open
 * directory, so it outlasts that program. Returns null if the host or the file system lacks flock.
 */
async function takeKernelLock(directory: string): Promise<(() => Promise<void>) | null> {
  const handle = await open(directory, "r");
  const options = { timeoutMs: flockTimeoutMs, inheritedFd: handle.fd };
  for (let attempt = 1; ; attempt += 1) {
    const { exitCode, stderr } = await execute("flock", ["-n", "3"], options);
    if (exitCode === 0) return () => handle.close();
    const isHeld = exitCode === 1 && stderr === "";
    if (isHeld && attempt < flockAttemptsMax) {
      await setTimeout(flockRetryMs);
      continue;
    }
    await handle.close();
    if (!isHeld) return null;
    await refuseIfLockFileIsHeld(directory);
    throw inUseError(directory, "another process");
  }
}

async function writeLockFile(directory: string): Promise<() => Promise<void>> {
  const path = join(directory, lockFileName);
  const ownerRecord = JSON.stringify({
    pid: process.pid,
    started: await processStartTime(process.pid),
  });
  const temporary = join(directory, `${lockFileName}.${process.pid}`);
  try {
    await writeFile(temporary, ownerRecord).catch(async (error: NodeJS.ErrnoException) => {
      if (error.code !== "ENOSPC") throw error;
      // On a full disk, removing a stale lock frees space for the new one.
      await removeStale(directory, path);
      await writeFile(temporary, ownerRecord);
    });
    // link() is atomic and fails if the name exists, so no process can read a partially written
    // lock.
    if (await tryLink(temporary, path)) return () => rm(path, { force: true });
    await removeStale(directory, path);
    if (await tryLink(temporary, path)) return () => rm(path, { force: true });
  } finally {
    await rm(temporary, { force: true });
  }
  throw failure(
    "conflict",
    `opening ${directory}: another process has just locked it; stop that process first`,
  );
}

/** Removes a stale lock. Throws ShoalError("conflict") if its owner is still running. */
async function removeStale(directory: string, path: string): Promise<void> {
  const lockContent = await readFile(path, "utf8").catch(nullIfMissing);
  if (lockContent === null) return;
  await refuseIfOwnerRuns(directory, lockContent);
  // Two processes may both find the lock stale, but only one can rename it. The other process may
  // then rename the winner's new lock by mistake, in which case it restores that lock.
  const stalePath = join(directory, `${lockFileName}.stale.${process.pid}`);
  await rename(path, stalePath).catch(nullIfMissing);
  const movedContent = await readFile(stalePath, "utf8").catch(nullIfMissing);
  if (movedContent !== null && movedContent !== lockContent) await tryLink(stalePath, path);
  await rm(stalePath, { force: true });
}

/**
 * Throws ShoalError("conflict") with the owner's PID if a running process holds the lock. Does not
 * write anything.
 */
export async function refuseIfLocked(directory: string): Promise<void> {
  await refuseIfLockFileIsHeld(directory);
  const unlock = await takeKernelLock(directory).catch(nullIfMissing);
  await unlock?.();
}

async function refuseIfLockFileIsHeld(directory: string): Promise<void> {
  const owner = await readFile(join(directory, lockFileName), "utf8").catch(nullIfMissing);
  if (owner !== null) await refuseIfOwnerRuns(directory, owner);
}

async function refuseIfOwnerRuns(directory: string, owner: string): Promise<void> {
  const { pid, started } = parseOwner(owner);
  if (pid === null || (await processStartTime(pid)) !== started) return;
  throw inUseError(directory, `process ${pid}`);
}

function inUseError(directory: string, owner: string): Error {
  return failure(
    "conflict",
    `opening ${directory}: ${owner} is using it; stop that process first, or give a second daemon its own --data-root`,
  );
}

function parseOwner(text: string): { pid: number | null; started: string | null } {
  try {
    const { pid, started } = JSON.parse(text) as { pid?: unknown; started?: unknown };
    if (typeof pid !== "number" || typeof started !== "string") return { pid: null, started: null };
    return { pid, started };
  } catch {
    // Locks are written atomically, so one that does not parse is corrupt and its owner is unknown.
    return { pid: null, started: null };
  }
}

/**
 * Returns the start time of `pid` in clock ticks since boot (proc(5), stat field 22), or null if
 * there is no such process.
 */
async function processStartTime(pid: number): Promise<string | null> {
  const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch(nullIfMissing);
  if (stat === null) return null;
  // Field 2 may contain spaces and parentheses, so split only after its closing parenthesis.
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
  // A zombie no longer holds any files open.
  return fields[0] === "Z" ? null : (fields[19] ?? null);
}

async function tryLink(from: string, to: string): Promise<boolean> {
  try {
    await link(from, to);
    return true;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "EEXIST") return false;
    throw error;
  }
}

/**
 * Returns null for an error that means that the file or process does not exist, and rethrows any
 * other error.
 */
function nullIfMissing(error: NodeJS.ErrnoException): null {
  if (error.code === "ENOENT" || error.code === "ESRCH") return null;
  throw error;
}
