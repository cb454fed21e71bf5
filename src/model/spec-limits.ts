/**
 * Limits on the lists in a spec. Managers and nodes iterate over these lists for every task, and
 * over some of them for every node. The limits apply only to new specs, so stored specs still load.
 */
import { failure } from "../lib/errors.ts";
import { shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";

/**
 * @limit Services and the swarm: Placement preferences.
 *
 * Each one adds a level to the scheduler's tree of nodes.
 */
export const preferencesMax = 64;
/**
 * @limit Services and the swarm: Constraints, platforms, generic resources or networks. Each kind
 * counts separately.
 */
export const placementEntriesMax = 1_000;
/**
 * @limit Containers: Mounts. The secrets and configs of a service count too.
 *
 * Maximum total number of mounts, secrets and configs. The core accepts 4,096 mounts, including the
 * ones that it adds.
 */
export const mountsMax = 4_000;
/**
 * @limit Services and the swarm: Published ports of a service. Ports that Shoal chooses come from
 * 30000 to 32767; when none is free, the status is 503.
 */
export const servicePortsMax = 16_384;
/** @limit Services and the swarm: Value of a service's `shoal.*` label, in characters. */
export const shoalLabelLengthMax = 8_192;
/**
 * @limit Services and the swarm: Value of `shoal.allow-from`, in characters. It replaces the limit
 * for other labels.
 */
export const allowFromLengthMax = 65_536;

/** Throws ShoalError("invalid") if there are more than `limit` entries of a kind. */
export function requireAtMost(limit: number, entries: string, count: number): void {
  if (count <= limit) return;
  throw failure(
    "invalid",
    `too many ${entries}: there are ${count}, and at most ${limit} are allowed`,
  );
}

/** Throws ShoalError("invalid") for the first limit that the spec exceeds. */
export function checkServiceLimits({ task, ports, labels }: ServiceSpec): void {
  const { container, placement } = task;
  const mounts = container.mounts.length + container.secrets.length + container.configs.length;
  requireAtMost(mountsMax, "mounts, secrets and configs", mounts);
  requireAtMost(servicePortsMax, "published ports", ports.length);
  requireAtMost(preferencesMax, "placement preferences", placement?.spreadOver.length ?? 0);
  requireAtMost(placementEntriesMax, "placement constraints", placement?.constraints.length ?? 0);
  requireAtMost(placementEntriesMax, "platforms", placement?.platforms.length ?? 0);
  requireAtMost(placementEntriesMax, "generic resources", task.genericReservations.length);
  requireAtMost(placementEntriesMax, "networks", task.networks.length);
  for (const name in labels) {
    if (!name.startsWith("shoal.")) continue;
    requireAtMost(
      shoalLabels.allowFrom.spellings.includes(name) ? allowFromLengthMax : shoalLabelLengthMax,
      `characters in the label ${name}`,
      labels[name]?.length ?? 0,
    );
  }
}
