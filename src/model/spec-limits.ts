/**
 * Limits on the lists in a spec. Managers and nodes iterate over these lists for every task, and
 * over some of them for every node. The limits apply only to new specs, so stored specs still load.
 */
import { failure } from "../lib/errors.ts";
import { shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";

/**
 * Maximum number of spread preferences of a service. Each one adds a level to the scheduler's tree
 * of nodes.
 */
export const preferencesMax = 64;
/**
 * Maximum length of each of these lists: constraints, platforms, generic resources and networks.
 */
export const placementEntriesMax = 1_000;
/**
 * Maximum total number of mounts, secrets and configs. The core accepts 4,096 mounts, including the
 * ones that it adds.
 */
export const mountsMax = 4_000;
/** Maximum number of ports that a service can publish. */
export const servicePortsMax = 16_384;
/** Maximum length of the value of a service's `shoal.*` label, in characters. */
export const shoalLabelLengthMax = 8_192;
/** Maximum length of `shoal.allow-from`, which can list many clients. */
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
