/** The encryption between this node and others, as its networks need it. */
import { isEncrypted, type NetworkSecrets } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { NativeEncryption, NetworkOp } from "../../wire/native.ts";
import type { NetworkPeer } from "../../wire/session.ts";

export interface WantedEncryption {
  readonly port: number;
  readonly local: string;
  /** Nodes that have such a network in common with this one, sorted. */
  readonly remotes: readonly string[];
  /** Null: nobody has told them yet, and the kernel goes on with those it has. */
  readonly secrets: NetworkSecrets | null;
}

/** The port of encrypted VXLAN packets. They have one of their own, so that the kernel tells them apart before it sends the first one. */
export function encryptedPort(dataPathPort: number): number {
  return dataPathPort + 1;
}

/** Null when no network here is encrypted. */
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
): WantedEncryption | null {
  const ids = new Set(networks.filter(isEncrypted).map(({ id }) => id));
  if (ids.size === 0) return null;
  const remotes = new Set(
    peers.filter(({ networkId }) => ids.has(networkId)).map(({ nodeAddress }) => nodeAddress),
  );
  remotes.delete(localAddress);
  return {
    port: encryptedPort(dataPathPort),
    local: localAddress,
    remotes: [...remotes].sort(),
    secrets: secrets ?? null,
  };
}

/** Steps to the wanted encryption. Keys come before the paths that need them, and go after the last device. */
export function encryptionSteps(
  have: NativeEncryption | undefined,
  want: WantedEncryption | null,
): { readonly first: readonly NetworkOp[]; readonly last: readonly NetworkOp[] } {
  if (want === null) {
    return { first: [], last: have === undefined ? [] : [{ op: "encryption-remove" }] };
  }
  const { secrets, ...rest } = want;
  if (secrets === null) return { first: [], last: [] };
  if (JSON.stringify(inOrder(have)) === JSON.stringify(inOrder(asKnown(want)))) {
    return { first: [], last: [] };
  }
  return { first: [{ op: "encryption-put", ...rest, ...secrets }], last: [] };
}

/** The encryption as the kernel tells it once `want` is in force. */
export function asKnown(want: WantedEncryption | null): NativeEncryption | undefined {
  if (want === null || want.secrets === null) return undefined;
  const { port, local, remotes, secrets } = want;
  const numbers = secrets.secrets.map(({ number }) => number);
  return { port, local, remotes, secrets: numbers, sending: secrets.sending };
}

function inOrder(known: NativeEncryption | undefined): readonly unknown[] {
  if (known === undefined) return [];
  const { port, local, remotes, secrets, sending } = known;
  return [port, local, remotes, secrets, sending];
}
