/**
 * Manages the secrets for encrypted networks. They are created with the first such network, rotated
 * periodically, and deleted with the last one.
 */

import { after, type InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import type { Cluster } from "../model/cluster.ts";
import { isEncrypted, type NetworkSecret, type StoredNetworkSecrets } from "../model/encryption.ts";
import { updateRow } from "../store/actions.ts";
import type { View } from "../store/types.ts";
import { type Controller, type Decision, noChange } from "./common/controller.ts";
import { findCluster } from "./common/lookup.ts";
import { isInFuture } from "./common/slots.ts";

/** How long one secret is used for sending, as in Docker. */
const rotationIntervalMs: number = 12 * 60 * 60 * 1000;
/**
 * The rotation interval after a node has been removed, because that node knows the current secret.
 * It is long enough for all other nodes to receive the next secret.
 */
const exposedRotationIntervalMs: number = 60 * 1000;
const secretBytes = 32;
/** The previous, current and next secrets. */
const secretsMax = 3;

/**
 * Rotates the secrets. The next one becomes current, and a new next one is added. The old current
 * one stays valid for nodes that have missed the change.
 */
export function rotateSecrets(
  current: StoredNetworkSecrets | null,
  removedNodeCount: number,
  now: InstantMs,
  random: Random,
): StoredNetworkSecrets {
  const createSecret = (number: number): NetworkSecret => ({ number, secret: newSecret(random) });
  const last = current?.secrets.at(-1);
  const secrets =
    current === null || last === undefined
      ? [createSecret(1), createSecret(2)]
      : [...current.secrets, createSecret(last.number + 1)].slice(-secretsMax);
  return {
    secrets,
    sending: secrets.at(-2)?.number ?? 0,
    changedAt: now,
    removals: Object.fromEntries(
      secrets.map(({ number }) => [number, current?.removals[number] ?? removedNodeCount]),
    ),
  };
}

/** Returns the time of the next rotation. */
export function nextRotationAt(current: StoredNetworkSecrets, removedNodeCount: number): InstantMs {
  const isExposed = Object.values(current.removals).some((count) => count !== removedNodeCount);
  return after(current.changedAt, isExposed ? exposedRotationIntervalMs : rotationIntervalMs);
}

export const networkSecretsController: Controller = {
  name: "network-secrets",
  *keysForChange(change) {
    const network = change.table === "networks" ? (change.after ?? change.before) : null;
    if (change.table === "clusters" || (network !== null && isEncrypted(network))) yield "secrets";
  },
  *keysAtStart() {
    yield "secrets";
  },
  reconcile(_key, view, now, random) {
    const cluster = findCluster(view);
    if (cluster === null) return noChange;
    const current = cluster.networkSecrets ?? null;
    if (!hasEncryptedNetwork(view))
      return current === null ? noChange : writeSecrets(cluster, null);
    const removedNodeCount = cluster.removedNodes.length;
    const isDue = current === null || isInFuture(current.changedAt, now);
    const rotationAt = isDue ? now : nextRotationAt(current, removedNodeCount);
    if (rotationAt > now) return { groups: [], requeueAt: rotationAt };
    return writeSecrets(cluster, rotateSecrets(current, removedNodeCount, now, random));
  },
};

function writeSecrets(cluster: Cluster, networkSecrets: StoredNetworkSecrets | null): Decision {
  return { groups: [[updateRow("clusters", cluster, { networkSecrets })]], requeueAt: null };
}

function hasEncryptedNetwork(view: View): boolean {
  for (const network of view.table("networks").all()) if (isEncrypted(network)) return true;
  return false;
}

function newSecret(random: Random): string {
  const bytes = Array.from({ length: secretBytes }, () => random.below(256));
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}
