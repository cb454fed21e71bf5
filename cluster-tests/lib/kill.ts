/** Finds and kills the processes of one machine: its daemon and its native core. */
import { readdir, readFile } from "node:fs/promises";

export type Program = "shoald" | "core" | "copy";

/**
 * Returns the host PIDs of a machine's daemon, core or copy programs. `storage` is the provisioner's directory.
 */
export async function pidsOf(
  storage: string,
  machine: string,
  program: Program,
): Promise<number[]> {
  const folder = `${storage}/machines/${machine}/`;
  const found: number[] = [];
  for (const name of (await readdir("/proc")).filter((entry) => /^\d+$/.test(entry))) {
    const line = (await textOf(name, "cmdline")).replaceAll("\0", " ");
    const comm = (await textOf(name, "comm")).trim();
    // Node.js names its main thread.
    const isNode = /^(node|(node-)?MainThread)$/.test(comm);
    const isDaemon = isNode && line.includes("bin/shoald") && line.includes(folder);
    const isCore = comm === "shoal-core" && line.includes(" serve ") && (await isOf(name, machine));
    const isCopy =
      comm === "shoal-core" && / volume (send|receive) /.test(line) && line.includes(folder);
    if ({ shoald: isDaemon, core: isCore, copy: isCopy }[program]) found.push(Number(name));
  }
  return found;
}

/** Sends SIGKILL to the processes, ignoring those that have already exited. */
export function kill(pids: readonly number[]): void {
  for (const pid of pids) {
    try {
      process.kill(pid, "SIGKILL");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}

/** Returns true if the process is in the machine's cgroup. */
async function isOf(pid: string, machine: string): Promise<boolean> {
  return (await textOf(pid, "cgroup")).includes(`/${machine}/`);
}

async function textOf(pid: string, file: string): Promise<string> {
  return await readFile(`/proc/${pid}/${file}`, "utf8").catch(() => "");
}
