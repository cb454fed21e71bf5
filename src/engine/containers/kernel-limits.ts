/** Limits that this machine's kernel does not have: docker leaves them out and says so. */
import type { HostResources } from "../../model/host-config.ts";
import type { HostFacts } from "./records.ts";

/** Where groups of version 1 limit block devices. */
const blockGroups = "/sys/fs/cgroup/blkio";

type Weights = Pick<HostResources, "blockWeight" | "blockWeightDevices">;

/** The limits without those that nothing could keep, and docker's warnings of them (moby daemon/daemon_unix.go). */
export async function withPossibleLimits<R extends Weights>(
  resources: R,
  { exists }: Pick<HostFacts, "exists">,
): Promise<{ readonly resources: R; readonly warnings: readonly string[] }> {
  const { blockWeight, blockWeightDevices } = resources;
  const asksWeight = blockWeight !== 0 || blockWeightDevices.length > 0;
  if (!asksWeight || !(await exists(blockGroups))) return { resources, warnings: [] };
  const files = ["blkio.weight", "blkio.bfq.weight"].map((name) =>
    exists(`${blockGroups}/${name}`),
  );
  if ((await Promise.all(files)).includes(true)) return { resources, warnings: [] };
  const discarded = (what: string, name: string) =>
    `Your kernel does not support Block I/O ${what} or the cgroup is not mounted. ${name} discarded.`;
  return {
    resources: { ...resources, blockWeight: 0, blockWeightDevices: [] },
    warnings: [
      ...(blockWeight === 0 ? [] : [discarded("weight", "Weight")]),
      ...(blockWeightDevices.length === 0 ? [] : [discarded("weight_device", "Weight-device")]),
    ],
  };
}
