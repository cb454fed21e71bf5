/** The resource limits that the host's cgroup controllers can enforce. */
export interface CgroupSupport {
  readonly memory: boolean;
  readonly swap: boolean;
  readonly cpuShares: boolean;
  /** The CFS quota and period, which also implement `--cpus`. */
  readonly cpuQuota: boolean;
  readonly cpuset: boolean;
  readonly pids: boolean;
}

export const fullCgroupSupport: CgroupSupport = {
  memory: true,
  swap: true,
  cpuShares: true,
  cpuQuota: true,
  cpuset: true,
  pids: true,
};
