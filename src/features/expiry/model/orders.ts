/** What a node does with its volumes and images when the lifetime of a stack has ended. */
import type { Volume } from "../../../model/volume.ts";
import { getStack } from "../../access/model/user.ts";
import { isNamedInStack, type Outcome, type StackLifetime } from "./lifetime.ts";

/** The leader repeats an order until the node has reported it. */
export interface StackOrder {
  readonly lifetimeId: string;
  readonly stack: string;
  /** Null if the stack has become permanent, so that the node only removes the ID from its volumes. */
  readonly deletion: Deletion | null;
}

export interface Deletion {
  /** `marked` are the volumes with the ID of the lifetime, and `owned` all that the stack has created. */
  readonly volumes: "marked" | "owned" | "none";
  readonly copyIds: readonly string[];
  readonly keptVolumes: readonly string[];
  readonly images?: readonly string[];
  /** The patterns whose build cache goes with the stack. */
  readonly cacheScopes?: readonly string[];
}

export interface StackReport {
  readonly lifetimeId: string;
  readonly outcomes: readonly Outcome[];
}

export function toOrder({ id, stack, expiry, removal }: StackLifetime): StackOrder {
  if (removal === null) return { lifetimeId: id, stack, deletion: null };
  const { deletesVolumes, copyIds, keptVolumes, images = [], cacheScopes = [] } = removal;
  const volumes = expiry !== null ? "marked" : deletesVolumes ? "owned" : "none";
  return {
    lifetimeId: id,
    stack,
    deletion: { volumes, copyIds, keptVolumes, images, cacheScopes },
  };
}

/**
 * Returns what an order means for one of the node's volumes. `spare` is for a volume that looks like
 * the stack's, but that its lifetime has not created. `ignore` needs no report.
 */
export function judgeVolume(
  { lifetimeId, stack, deletion }: StackOrder,
  volume: Pick<Volume, "name" | "labels" | "stack" | "copyId" | "lifetimeId">,
): "delete" | "spare" | "ignore" {
  const { name, copyId } = volume;
  if (deletion === null || deletion.volumes === "none") return "ignore";
  if (!isNamedInStack(name, stack) || deletion.keptVolumes.includes(name)) return "ignore";
  if (deletion.volumes === "marked" && volume.lifetimeId === lifetimeId) return "delete";
  if ((volume.stack ?? getStack(volume.labels)) !== stack) return "ignore";
  // A later stack of the same name may have moved a managed volume here.
  if (typeof copyId === "string" && !deletion.copyIds.includes(copyId)) return "ignore";
  return deletion.volumes === "owned" ? "delete" : "spare";
}
