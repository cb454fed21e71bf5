/** Encryption of overlay networks between nodes: who is to have it, and the secrets that its keys are derived from. */
import type { InstantMs } from "../lib/clock.ts";
import type { NetworkSpec } from "./network.ts";
import type { Node } from "./node.ts";

/** docker's option; its value means nothing. */
export const encryptedOption = "encrypted";

export function isEncrypted({
  spec,
}: {
  readonly spec: Pick<NetworkSpec, "driverOptions">;
}): boolean {
  return spec.driverOptions[encryptedOption] !== undefined;
}

/** True for a node whose kernel can encrypt packets to others. */
export function canEncrypt({ description }: Pick<Node, "description">): boolean {
  return description?.encryptionProblem === null;
}

/** A secret of the swarm. Nodes derive a key from it for each direction between two of them. */
export interface NetworkSecret {
  /** Counts up by one. */
  readonly number: number;
  /** 32 bytes in hexadecimal digits. */
  readonly secret: string;
}
/** Secrets as nodes know them: all are good for packets that arrive. */
export interface NetworkSecrets {
  /** The last one before, the present one and the next one. */
  readonly secrets: readonly NetworkSecret[];
  /** Number of the present one, which packets are sent with. */
  readonly sending: number;
}
/** The secrets in the cluster's row. */
export interface StoredNetworkSecrets extends NetworkSecrets {
  readonly changedAt: InstantMs;
  /** Count of the nodes that had been removed when each secret was made, by its number: those know no later one. */
  readonly removals: Readonly<Record<number, number>>;
}
