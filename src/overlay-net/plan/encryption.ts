/** Plans the encryption of overlay traffic between this node and other nodes. */

import { isEncrypted, type NetworkSecrets } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { NativeEncryption, NetworkOp } from "../../wire/native.ts";
import type { NetworkPeer } from "../../wire/session.ts";
import { isTunnelAddress } from "./addresses.ts";

export interface DesiredEncryption {
  readonly port: number;
  readonly local: string;
  /** The sorted addresses of the nodes that share an encrypted network with this node. */
  readonly remotes: readonly string[];
  /**
   * The secrets, or null if no manager has sent them yet. The kernel then keeps its current keys.
   */
  readonly secrets: NetworkSecrets | null;
}

/**
 * Returns the port for encrypted VXLAN traffic. A separate port lets the kernel identify that
 * traffic before it sends the first packet.
 */
export function encryptedPort(dataPathPort: number): number {
  return dataPathPort + 1;
}

/** Returns the desired encryption state, or null if none of the node's networks is encrypted. */
export function planEncryption(
  {
    dataPathPort,
    localAddress,
    peers,
    secrets,
  }: {
    readonly localAddress: string;
    readonly dataPathPort: number;
    readonly peers: readonly NetworkPeer[];
    readonly secrets?: NetworkSecrets;
  },
  networks: readonly Network[],
): DesiredEncryption | null {
  const ids = new Set(networks.filter(isEncrypted).map(({ id }) => id));
  if (ids.size === 0 || !isTunnelAddress(localAddress)) return null;
  const remotes = new Set(
    peers.filter(({ networkId }) => ids.has(networkId)).map(({ nodeAddress }) => nodeAddress),
  );
  remotes.delete(localAddress);
  return {
    port: encryptedPort(dataPathPort),
    local: localAddress,
    remotes: [...remotes].filter(isTunnelAddress).sort(),
    secrets: secrets ?? null,
  };
}

/**
 * Returns the operations that apply the desired encryption. Keys are installed before the paths
 * that need them, and removed after the last device.
 */
export function encryptionSteps(
  actual: NativeEncryption | undefined,
  desired: DesiredEncryption | null,
): { readonly first: readonly NetworkOp[]; readonly last: readonly NetworkOp[] } {
  if (desired === null) {
    return { first: [], last: actual === undefined ? [] : [{ op: "encryption-remove" }] };
  }
  const { secrets, ...rest } = desired;
  if (secrets === null) return { first: [], last: [] };
  if (
    JSON.stringify(toComparable(actual)) ===
    JSON.stringify(toComparable(toKernelEncryption(desired)))
  ) {
    return { first: [], last: [] };
  }
  return { first: [{ op: "encryption-put", ...rest, ...secrets }], last: [] };
}

/** Returns the encryption state that the kernel reports after `desired` has been applied. */
export function toKernelEncryption(
  desired: DesiredEncryption | null,
): NativeEncryption | undefined {
  if (desired === null || desired.secrets === null) return undefined;
  const { port, local, remotes, secrets } = desired;
  const numbers = secrets.secrets.map(({ number }) => number);
  return { port, local, remotes, secrets: numbers, sending: secrets.sending };
}

function toComparable(state: NativeEncryption | undefined): readonly unknown[] {
  if (state === undefined) return [];
  const { port, local, remotes, secrets, sending } = state;
  return [port, local, remotes, secrets, sending];
}
