/** Detects the host's cgroup controllers. It selects the hierarchies by the same rules as the container core. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { CgroupSupport } from "../../model/cgroup-support.ts";

/** If one of these controllers is mounted as cgroup v1, the core uses cgroup v1 for all limits. */
const v1Controllers: ReadonlySet<string> = new Set(
  "cpu cpuacct cpuset memory devices freezer blkio pids hugetlb net_cls net_prio perf_event rdma misc".split(
    " ",
  ),
);

interface CgroupMount {
  readonly point: string;
  readonly type: string;
  readonly options: readonly string[];
}

let detected: CgroupSupport | null = null;

/**
 * Returns the cgroup features that this host supports. They are detected only once, as in dockerd.
 */
export function cgroupSupport(): CgroupSupport {
  detected ??= detectCgroupSupport(readFileSync("/proc/self/mountinfo", "utf8"));
  return detected;
}

export function detectCgroupSupport(mountInfo: string): CgroupSupport {
  const mounts = parseMounts(mountInfo);
  const v1 = mounts.filter(
    ({ type, options }) => type === "cgroup" && options.some((name) => v1Controllers.has(name)),
  );
  const unified = mounts.find(({ type }) => type === "cgroup2");
  return v1.length === 0 && unified !== undefined ? detectV2(unified.point) : detectV1(v1);
}

/** Returns where the hierarchy with a controller is mounted, or null. */
export function cgroupMountPoint(
  controller: string,
  mountInfo: string,
): { readonly point: string; readonly isV2: boolean } | null {
  const mounts = parseMounts(mountInfo);
  const mount =
    mounts.find(({ type, options }) => type === "cgroup" && options.includes(controller)) ??
    mounts.find(({ type }) => type === "cgroup2");
  return mount === undefined ? null : { point: mount.point, isV2: mount.type === "cgroup2" };
}

/** Returns the mounts, with those below /sys/fs/cgroup first. */
function parseMounts(mountInfo: string): readonly CgroupMount[] {
  const isStandard = ({ point }: CgroupMount) => Number(point.startsWith("/sys/fs/cgroup"));
  return mountInfo
    .split("\n")
    .map((line) => {
      const [mount = "", fileSystem = ""] = line.split(" - ");
      const [type = "", , options = ""] = fileSystem.split(" ");
      return { point: mount.split(" ")[4] ?? "", type, options: options.split(",") };
    })
    .sort((a, b) => isStandard(b) - isStandard(a));
}

function detectV1(mounts: readonly CgroupMount[]): CgroupSupport {
  const hasControllerFile = (controller: string, file = "") => {
    const mount = mounts.find(({ options }) => options.includes(controller));
    return mount !== undefined && existsSync(join(mount.point, file));
  };
  return {
    memory: hasControllerFile("memory"),
    swap: hasControllerFile("memory", "memory.memsw.limit_in_bytes"),
    cpuShares: hasControllerFile("cpu", "cpu.shares"),
    cpuQuota: hasControllerFile("cpu", "cpu.cfs_quota_us"),
    cpuset: hasControllerFile("cpuset"),
    pids: hasControllerFile("pids"),
  };
}

function detectV2(root: string): CgroupSupport {
  const controllers = readFileSync(join(root, "cgroup.controllers"), "utf8").split(/\s+/);
  const children = readdirSync(root, { withFileTypes: true }).filter((entry) =>
    entry.isDirectory(),
  );
  const cgroups = [root, ...children.map(({ name }) => join(root, name))];
  // The root cgroup has no limit files, so an optional file is looked up in a cgroup that has the controller enabled.
  // If there is no such cgroup yet, the feature is assumed to exist, so that no limit is discarded without evidence.
  const hasOptional = (controller: string, requiredFile: string, optionalFile: string) => {
    if (!controllers.includes(controller)) return false;
    const enabled = cgroups.filter((path) => existsSync(join(path, requiredFile)));
    return enabled.length === 0 || enabled.some((path) => existsSync(join(path, optionalFile)));
  };
  return {
    memory: controllers.includes("memory"),
    swap: hasOptional("memory", "memory.max", "memory.swap.max"),
    cpuShares: controllers.includes("cpu"),
    cpuQuota: hasOptional("cpu", "cpu.weight", "cpu.max"),
    cpuset: controllers.includes("cpuset"),
    pids: controllers.includes("pids"),
  };
}
