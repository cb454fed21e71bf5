/**
 * Starts a group again that a command has left stopped, because the command was killed or a node did
 * not respond. The watchdog is a separate process, which outlives the command and its terminal.
 */
import { spawn } from "node:child_process";
import { closeSync, openSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { withLock } from "../../io/host/lock.ts";
import { errorMessage } from "../../lib/errors.ts";
import { findUnreachable } from "./deadline.ts";
import { journalPath, mayBeStopped, readJournal } from "./journal.ts";
import { recoveryDelayMs, watchdogLifetimeMs } from "./limits.ts";
import { Session, type Settings } from "./session.ts";
import { recover } from "./steps.ts";

export function getLockName(stateDirectory: string): string {
  return `the import in ${stateDirectory}`;
}

export function getLogPath(stateDirectory: string): string {
  return join(stateDirectory, "watchdog.log");
}

/**
 * Runs `work` while `argv` runs as its watchdog. The watchdog's input ends with this process. It is
 * empty if this process was killed.
 */
export async function withWatchdog<T>(
  session: Session,
  [program = "", ...args]: readonly string[],
  work: () => Promise<T>,
): Promise<T> {
  const path = getLogPath(session.settings.stateDirectory);
  const log = openSync(path, "a", 0o600);
  const child = spawn(program, args, { detached: true, stdio: ["pipe", log, log] });
  closeSync(log);
  child.unref();
  const warn = (error: Error) =>
    session.print(`Warning: the watchdog has failed: ${error.message}`);
  child.on("error", warn).stdin?.on("error", warn);
  let isNeeded = false;
  try {
    return await work();
  } catch (error) {
    isNeeded = findUnreachable(error) !== null && session.journal.groups.some(mayBeStopped);
    throw error;
  } finally {
    if (isNeeded) {
      session.print(`A watchdog continues when every node responds again, and writes to ${path}`);
      child.stdin?.end("unreachable");
    } else child.kill("SIGKILL");
  }
}

/** Returns when no group is stopped, or when a recovery has failed although all nodes respond. */
export async function watch(settings: Settings, wasKilled: boolean): Promise<void> {
  const { stateDirectory, waitMs, print } = settings;
  const deadline = performance.now() + watchdogLifetimeMs;
  const readChangeTime = async () => (await stat(journalPath(stateDirectory))).mtimeMs;
  let needsAllNodes = !wasKilled;
  while ((await readJournal(stateDirectory)).groups.some(mayBeStopped)) {
    if (performance.now() > deadline) return print("Giving up, because a node does not respond");
    // An operator who keeps running commands takes precedence.
    const changedAt = await readChangeTime();
    await sleep(Math.min(recoveryDelayMs, waitMs));
    if (needsAllNodes && !(await doAllNodesRespond(settings))) continue;
    if ((await readChangeTime()) !== changedAt) continue;
    const attempt = () =>
      withSession(settings, recover).then(
        () => true,
        (error) => {
          print(errorMessage(error));
          needsAllNodes = true;
          return findUnreachable(error) === null;
        },
      );
    if (await withLock(getLockName(stateDirectory), attempt, 0).catch(() => false)) return;
  }
}

function doAllNodesRespond(settings: Settings): Promise<boolean> {
  return withSession(settings, (session) => session.requireEngines("docker", "shoal")).then(
    () => true,
    () => false,
  );
}

/** Uses the options in the journal, which a later command may have changed. */
async function withSession(settings: Settings, work: (session: Session) => Promise<void>) {
  const journal = await readJournal(settings.stateDirectory);
  const { access = settings.access, choices = settings.choices } = journal;
  const session = new Session({ ...settings, access, choices }, journal);
  try {
    await work(session);
  } finally {
    session.close();
  }
}
