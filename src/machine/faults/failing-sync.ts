/** fsync and fdatasync of one process fail with EIO, as on a broken disk: strace changes what the kernel answers. */

import { spawn } from "node:child_process";
import { closeSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { failure } from "../../lib/errors.ts";
import { faultMadeMs, pollMs } from "../limits.ts";
import { pause, run } from "../process.ts";
import { isMissing } from "../store.ts";

/** Holds until endFailingSyncs, or until the process ends. `file` keeps the pid of strace. */
export async function failSyncs(file: string, pid: number | null): Promise<void> {
  if (pid === null) throw failure("failed-precondition", "shoald does not run");
  if ((await run(["sh", "-c", "command -v strace"])).code !== 0) {
    throw failure("failed-precondition", "fault failing-sync needs strace; install it");
  }
  await endFailingSyncs(file);
  const log = openSync(`${file}.log`, "w");
  const calls = "fsync,fdatasync";
  const words = ["-f", "-o", "/dev/null", "-e", `trace=${calls}`];
  const child = spawn("strace", [...words, "-e", `inject=${calls}:error=EIO`, "-p", String(pid)], {
    stdio: ["ignore", "ignore", log],
    detached: true,
  });
  closeSync(log);
  child.unref();
  writeFileSync(file, String(child.pid));
  const deadline = Date.now() + faultMadeMs;
  // strace says so when it holds every thread of the process.
  for (;;) {
    const said = readFileSync(`${file}.log`, "utf8");
    if (/attached/.test(said)) return;
    if (child.exitCode !== null || Date.now() > deadline) {
      throw failure("internal", `making syncs of process ${pid} fail: strace said: ${said.trim()}`);
    }
    await pause(pollMs);
  }
}

/** Fine when none fail. */
export async function endFailingSyncs(file: string): Promise<void> {
  let pid: number;
  try {
    pid = Number(readFileSync(file, "utf8"));
    const isOurs = readFileSync(`/proc/${pid}/cmdline`, "utf8").startsWith("strace\0");
    if (isOurs) process.kill(pid, "SIGTERM");
  } catch (error) {
    // The file or the process is gone: nothing fails any more.
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (!isMissing(error) && code !== "ESRCH") throw error;
  }
  await rm(file, { force: true });
  await rm(`${file}.log`, { force: true });
}
