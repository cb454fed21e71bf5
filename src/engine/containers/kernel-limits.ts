/**
 * Discards block I/O limits that the host's kernel does not support and warns about them, as Docker
 * does.
 */
import type { HostResources } from "../../model/host-config.ts";
import type { HostFacts } from "./records.ts";

/** The mount point of the cgroup v1 block I/O controller. */
const blkioCgroupPath = "/sys/fs/cgroup/blkio";

type Weights = Pick<HostResources, "blockWeight" | "blockWeightDevices">;

/**
 * Returns the resources without the block I/O weights that the kernel cannot enforce, and Docker's
 * warnings about them (moby daemon/daemon_unix.go).
 */
export async function dropUnsupportedIoWeights<R extends Weights>(
  resources: R,
  { exists }: Pick<HostFacts, "exists">,
): Promise<{ readonly resources: R; readonly warnings: readonly string[] }> {
  const { blockWeight, blockWeightDevices } = resources;
  const hasWeights = blockWeight !== 0 || blockWeightDevices.length > 0;
  if (!hasWeights || !(await exists(blkioCgroupPath))) return { resources, warnings: [] };
  const weightFileChecks = ["blkio.weight", "blkio.bfq.weight"].map((name) =>
    exists(`${blkioCgroupPath}/${name}`),
  );
  if ((await Promise.all(weightFileChecks)).includes(true)) return { resources, warnings: [] };
  const discardWarning = (feature: string, name: string) =>
    `Your kernel does not support Block I/O ${feature} or the cgroup is not mounted. ${name} discarded.`;
  return {
    resources: { ...resources, blockWeight: 0, blockWeightDevices: [] },
    warnings: [
      ...(blockWeight === 0 ? [] : [discardWarning("weight", "Weight")]),
      ...(blockWeightDevices.length === 0
        ? []
        : [discardWarning("weight_device", "Weight-device")]),
    ],
  };
}
