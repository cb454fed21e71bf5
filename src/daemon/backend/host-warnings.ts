/**
 * The `docker info` warnings about features that the host lacks. Where dockerd has the same
 * warning, its text comes first.
 */
import type { HostInfo } from "../../io/host/info.ts";
import { isDiskFull } from "../../lib/system-errors.ts";

export function hostWarnings(
  { cgroups, storage, fileSystem }: Pick<HostInfo, "cgroups" | "storage" | "fileSystem">,
  dataRoot: string,
): readonly string[] {
  const checks: readonly (readonly [applies: boolean, warning: string, remedy?: string])[] = [
    [
      !cgroups.memory,
      "No memory limit support",
      "Containers and tasks on this node run without their memory limits. Add cgroup_enable=memory to the kernel command line and reboot.",
    ],
    [!cgroups.swap, "No swap limit support"],
    [!cgroups.cpuQuota, "No cpu cfs quota support"],
    [!cgroups.cpuQuota, "No cpu cfs period support"],
    [!cgroups.cpuShares, "No cpu shares support"],
    [!cgroups.cpuset, "No cpuset support"],
    [!cgroups.pids, "No pids limit support"],
    [
      storage.supportsDType === false,
      `overlay2: the backing ${fileSystem} filesystem is formatted without d_type support, which leads to incorrect behavior.`,
      `Move ${dataRoot} to ext4, or to XFS that is formatted with ftype=1.`,
    ],
    [
      // A full disk is temporary, and the node's conditions report it while it lasts.
      storage.overlayProblem !== null && !isDiskFull(storage.overlayProblem),
      `A test overlay mount in ${dataRoot} failed when the daemon started: ${storage.overlayProblem}`,
      "Containers need the overlay kernel module and a data root on a local file system such as ext4 or XFS.",
    ],
  ];
  return checks
    .filter(([applies]) => applies)
    .map(([, warning, remedy]) => `WARNING: ${warning}${remedy ? `\n         ${remedy}` : ""}`);
}
