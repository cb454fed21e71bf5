/**
 * Makes fsync and fdatasync of one process fail with EIO, as on a broken disk, using strace's fault
 * injection.
 */

import { spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { failure } from "../../../lib/errors.ts";
import { faultInjectionTimeoutMs, pollIntervalMs } from "../limits.ts";
import { pause, run } from "../process.ts";
import { isNotFoundError } from "../store.ts";

/**
 * The fault lasts until endFailingSyncs is called or the process exits. The PID of strace is stored
 * in `file`.
 */
export async function failSyncs(file: string, pid: number | null): Promise<void> {
  if (pid === null) throw failure("failed-precondition", "shoald is not running");
  if ((await run(["sh", "-c", "command -v strace"])).code !== 0) {
    throw failure("failed-precondition", "fault failing-sync needs strace; install it");
  }
  await endFailingSyncs(file);
  const log = openSync(`${file}.log`, "w");
  const syscalls = "fsync,fdatasync";
  const traceArgs = ["-f", "-o", "/dev/null", "-e", `trace=${syscalls}`];
  const child = spawn(
    "strace",
    [...traceArgs, "-e", `inject=${syscalls}:error=EIO`, "-p", String(pid)],
    {
      stdio: ["ignore", "ignore", log],
      detached: true,
    },
  );
  closeSync(log);
  child.unref();
  writeFileSync(file, String(child.pid));
  const deadline = Date.now() + faultInjectionTimeoutMs;
  // strace prints "attached" once it traces every thread of the process.
  for (;;) {
    const output = readFileSync(`${file}.log`, "utf8");
    if (/attached/.test(output)) return;
    if (child.exitCode !== null || Date.now() > deadline) {
      throw failure(
        "internal",
        `making syncs of process ${pid} fail: strace reported: ${output.trim()}`,
      );
    }
    await pause(pollIntervalMs);
  }
}

/** Stops the fault injection. Does nothing if it is not active. */
export async function endFailingSyncs(file: string): Promise<void> {
  let pid: number;
  try {
    pid = Number(readFileSync(file, "utf8"));
    const isStrace = readFileSync(`/proc/${pid}/cmdline`, "utf8").startsWith("strace\0");
    if (isStrace) process.kill(pid, "SIGTERM");
  } catch (error) {
    // If the PID file or the process is gone, the fault has already ended.
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (!isNotFoundError(error) && code !== "ESRCH") throw error;
  }
  await rm(file, { force: true });
  await rm(`${file}.log`, { force: true });
}
