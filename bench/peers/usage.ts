/** Reads the CPU time and the memory of an orchestrator's processes, without those of its tasks. */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import type { Cluster } from "./cluster.ts";

export interface Usage {
  readonly cpuSeconds: number;
  readonly pssMebibytes: number;
}

/** The processes with which swarm-node.sh keeps a node alive. */
const scaffolding = ["bash", "sleep"];

export function readUsage(cluster: Cluster): Usage {
  // Tasks have their own PID namespaces, so a node's namespace has only the orchestrator.
  const namespaces = cluster.nodes.map((node) => {
    const pid = readFileSync(join(cluster.directoryOf(node), "unshare.pid"), "utf8").trim();
    return readlinkSync(`/proc/${pid}/ns/pid_for_children`);
  });
  let [cpuSeconds, pssMebibytes] = [0, 0];
  for (const pid of readdirSync("/proc").filter((name) => /^\d+$/.test(name))) {
    const read = (file: string) => readFileSync(`/proc/${pid}/${file}`, "utf8");
    try {
      if (!namespaces.includes(readlinkSync(`/proc/${pid}/ns/pid`))) continue;
      if (scaffolding.includes(read("comm").trim())) continue;
      pssMebibytes += Number(/^Pss: +(\d+)/m.exec(read("smaps_rollup"))?.[1] ?? 0) / 1024;
      for (const thread of readdirSync(`/proc/${pid}/task`)) {
        cpuSeconds += Number.parseInt(read(`task/${thread}/schedstat`), 10) / 1e9;
      }
    } catch (error) {
      // The process has ended, or belongs to the host and cannot be inspected.
      const { code = "" } = error as NodeJS.ErrnoException;
      if (!["ENOENT", "ESRCH", "EACCES"].includes(code)) throw error;
    }
  }
  return { cpuSeconds, pssMebibytes };
}
