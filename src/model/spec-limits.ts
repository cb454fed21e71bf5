/**
 * Limits on the lists of a spec. Managers and nodes go through these lists for every task, and some of them for every node.
 * The limits apply to new specs only, so stored ones still load.
 */
import { failure } from "../lib/errors.ts";
import type { ServiceSpec } from "./service.ts";

/** Most spread preferences of a service. Each one adds a level to the scheduler's tree of nodes. */
export const preferencesMax = 64;
/** Most constraints, platforms, generic resources or networks of a service, each. */
export const placementEntriesMax = 1_000;
/** Most mounts, secrets and configs together. The native core takes 4,096 mounts, including its own. */
export const mountsMax = 4_000;
/** Most ports that a service publishes. */
export const servicePortsMax = 16_384;
/** Longest value of a service's `shoal.*` label, in characters. */
export const ownLabelLengthMax = 8_192;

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
    requireAtMost(ownLabelLengthMax, `characters in the label ${name}`, labels[name]?.length ?? 0);
  }
}
