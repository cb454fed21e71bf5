/** A node's WireGuard keys. A new key is used only once the leader has sent it to all peers. */
import type { MeshKey } from "./mesh-host.ts";

/** Returns the key that the leader has accepted, or the newest one if the node has lost that. */
export function findActiveKey(keys: readonly MeshKey[], accepted?: string): MeshKey | undefined {
  return keys.find(({ publicKey }) => publicKey === accepted) ?? keys[0];
}

/**
 * Returns the keys to keep, or the same list if nothing changes. `certificateKey` is absent while the
 * node is locked.
 */
export function updateKeys(
  keys: readonly MeshKey[],
  accepted: string | undefined,
  certificateKey: string | undefined,
  create: () => Pick<MeshKey, "privateKey" | "publicKey">,
): readonly MeshKey[] {
  const [newest] = keys;
  const active = keys.filter(({ publicKey }) => publicKey === accepted);
  if (certificateKey !== undefined && certificateKey !== newest?.certificateKey)
    return [{ ...create(), certificateKey }, ...active];
  return keys.length > 1 && newest?.publicKey === accepted ? active : keys;
}
