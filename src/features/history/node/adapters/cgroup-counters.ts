/**
 * Reads the few counters that the history needs from a container's cgroups. The core's `stats` reads
 * ten times as many files.
 */
import { findCounter, readKernelFile } from "../../../../io/host/kernel-files.ts";
import { cgroupMountPoint } from "../../../../io/native/cgroup-support.ts";
import type { TaskCounters } from "../task-meter.ts";

/** The function returns null for a container that has no cgroups below `cgroupParent`. */
export function createCounterReader(
  cgroupParent: string,
  mountInfo: string,
  read: (path: string) => string = readKernelFile,
): (containerId: string) => TaskCounters | null {
  const [cpuacct, cpu, memory] = ["cpuacct", "cpu", "memory"].map((controller) =>
    cgroupMountPoint(controller, mountInfo),
  );
  if (!cpuacct || !cpu || !memory) return () => null;
  return (containerId) => {
    const readFile = ({ point }: { readonly point: string }, name: string) =>
      read(`${point}${cgroupParent}/${containerId}/${name}`);
    const cpuStat = readFile(cpu, "cpu.stat");
    const cpuUsage = cpuacct.isV2 ? cpuStat : readFile(cpuacct, "cpuacct.usage");
    const memoryStat = readFile(memory, "memory.stat");
    const memoryUsage = readFile(memory, memory.isV2 ? "memory.current" : "memory.usage_in_bytes");
    if ([cpuStat, cpuUsage, memoryStat, memoryUsage].includes("")) return null;
    const inactive = findCounter(memoryStat, memory.isV2 ? "inactive_file" : "total_inactive_file");
    return {
      cpuUs: cpuacct.isV2
        ? findCounter(cpuUsage, "usage_usec")
        : Math.round(Number(cpuUsage) / 1000),
      periods: findCounter(cpuStat, "nr_periods"),
      throttledPeriods: findCounter(cpuStat, "nr_throttled"),
      memoryKib: Math.max(0, Number(memoryUsage) - inactive) / 1024,
    };
  };
}
