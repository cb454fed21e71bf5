/** Secrets for encrypted networks: made with the first such network, renewed again and again, gone with the last one. */
import { after, type InstantMs } from "../lib/clock.ts";
import type { Random } from "../lib/random.ts";
import type { Cluster } from "../model/cluster.ts";
import { isEncrypted, type NetworkSecret, type StoredNetworkSecrets } from "../model/encryption.ts";
import { updateRow } from "../store/actions.ts";
import type { View } from "../store/types.ts";
import { type Controller, type Decision, noChange } from "./controller.ts";
import { findCluster } from "./dispatcher/node-rows.ts";

/** How long packets are sent with one secret, as in docker. */
const sendingMs: number = 12 * 60 * 60 * 1000;
/** How long packets are sent with a secret that a removed node knows: all others have heard of the next one by then. */
const exposedMs: number = 60 * 1000;
const secretBytes = 32;
/** The last secret, the present one and the next one. */
const secretsMax = 3;

/** The next secret takes the place of the present one, which nodes that have not heard of it still send with. A new one comes behind. */
export function renewedSecrets(
  have: StoredNetworkSecrets | null,
  removals: number,
  now: InstantMs,
  random: Random,
): StoredNetworkSecrets {
  const fresh = (number: number): NetworkSecret => ({ number, secret: newSecret(random) });
  const last = have?.secrets.at(-1);
  const all =
    have === null || last === undefined
      ? [fresh(1), fresh(2)]
      : [...have.secrets, fresh(last.number + 1)].slice(-secretsMax);
  return {
    secrets: all,
    sending: all.at(-2)?.number ?? 0,
    changedAt: now,
    removals: Object.fromEntries(
      all.map(({ number }) => [number, have?.removals[number] ?? removals]),
    ),
  };
}

/** When the secrets are to be renewed. */
export function renewalOf(have: StoredNetworkSecrets, removals: number): InstantMs {
  const isExposed = Object.values(have.removals).some((count) => count !== removals);
  return after(have.changedAt, isExposed ? exposedMs : sendingMs);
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
    const have = cluster.networkSecrets ?? null;
    if (!hasEncrypted(view)) return have === null ? noChange : written(cluster, null);
    const removals = cluster.removedNodes.length;
    const due = have === null ? now : renewalOf(have, removals);
    if (due > now) return { groups: [], requeueAt: due };
    return written(cluster, renewedSecrets(have, removals, now, random));
  },
};

function written(cluster: Cluster, networkSecrets: StoredNetworkSecrets | null): Decision {
  return { groups: [[updateRow("clusters", cluster, { networkSecrets })]], requeueAt: null };
}

function hasEncrypted(view: View): boolean {
  for (const network of view.table("networks").all()) if (isEncrypted(network)) return true;
  return false;
}

function newSecret(random: Random): string {
  const bytes = Array.from({ length: secretBytes }, () => random.below(256));
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join("");
}
