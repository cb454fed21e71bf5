/** Finds the logs that garbage collection may shorten. Standalone containers keep theirs. */

import { readlink, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { keepEndOfLog, listLogFiles } from "../../engine/adapters/containers/logs/log-files.ts";
import type { Container } from "../../model/container.ts";
import { taskContainerId } from "../../model/task-container-id.ts";
import type { GarbageSource } from "./garbage-source.ts";

/** The end of a finished task's log stays, because it tells why the task ended. */
const keptBytes = 100_000;
/** Shoal's own log files are shortened when they exceed this size. */
const ownLogBytesMax = 10_000_000;
/** The file to which Shoal's scripts direct the daemon's log on a host without systemd. */
const daemonLogPath = "/var/log/shoald.log";

type LoggedContainer = Pick<Container, "id" | "name" | "labels" | "logPath" | "finishedAt">;

/**
 * Yields the logs of finished tasks, oldest first, and then the rotated files of running ones.
 * `afterShortening` releases the archive's links to the removed files.
 */
export function logGarbage(
  containers: () => Promise<readonly LoggedContainer[]>,
  afterShortening: (taskId: string) => Promise<void> = async () => {},
): GarbageSource {
  return async function* (scope) {
    if (scope !== "all") return;
    const endTime = ({ finishedAt }: LoggedContainer) => finishedAt ?? Number.MAX_SAFE_INTEGER;
    const tasks = (await containers()).filter(isTask).sort((a, b) => endTime(a) - endTime(b));
    for (const { name, labels, logPath, finishedAt } of tasks) {
      const files = await listLogFiles(logPath);
      const currentBytes = files.find(({ path }) => path === logPath)?.bytes ?? 0;
      const rotated = files.filter(({ path }) => path !== logPath);
      const excessBytes = finishedAt === null ? 0 : Math.max(0, currentBytes - keptBytes);
      const bytes = rotated.reduce((sum, file) => sum + file.bytes, excessBytes);
      if (bytes === 0) continue;
      const reason =
        finishedAt === null
          ? "rotated files of a running task"
          : "the task has finished; the end of its log stays";
      const remove = async () => {
        for (const { path } of rotated) await rm(path, { force: true });
        if (excessBytes > 0) await keepEndOfLog(logPath, keptBytes).catch(ignoreIfRemoved);
        await afterShortening(labels["com.docker.swarm.task.id"] ?? "");
        return true;
      };
      yield { kind: "log", name, bytes, reason, remove };
    }
  };
}

/** Yields the logs of the core and the daemon, unless a user has directed the latter elsewhere. */
export function ownLogGarbage(execRoot: string): GarbageSource {
  return async function* (scope) {
    if (scope === "images") return;
    const hasDaemonLog = (await readlink("/proc/self/fd/2").catch(() => "")) === daemonLogPath;
    for (const path of [join(execRoot, "core.log"), ...(hasDaemonLog ? [daemonLogPath] : [])]) {
      const size = (await stat(path).catch(() => null))?.size ?? 0;
      if (size <= ownLogBytesMax) continue;
      const remove = () => keepEndOfLog(path, ownLogBytesMax / 2).then(() => true);
      const reason = "Shoal's own log exceeds 10 MB; its last 5 MB stay";
      yield { kind: "log", name: path, bytes: size - ownLogBytesMax / 2, reason, remove };
    }
  };
}

export function isTask({ id, labels }: Pick<Container, "id" | "labels">): boolean {
  return id === taskContainerId(labels["com.docker.swarm.task.id"] ?? "");
}

function ignoreIfRemoved(error: NodeJS.ErrnoException): void {
  if (error.code !== "ENOENT") throw error;
}
