/** Chain IDs, which identify a layer together with all layers below it (image-spec config.md). */
import type { Digest } from "../../../specs/image/content-store.ts";
import { computeDigest } from "../content/content-store.ts";

/** Returns the chain ID of each layer, lowest first. */
function chainIds(diffIds: readonly Digest[]): readonly Digest[] {
  const chains: Digest[] = [];
  for (const diffId of diffIds) {
    const below = chains.at(-1);
    chains.push(
      below === undefined ? diffId : computeDigest(new TextEncoder().encode(`${below} ${diffId}`)),
    );
  }
  return chains;
}

/** Returns the chain IDs of `diffIds` that are not shared with any of `others`, topmost first. */
export function unsharedChainIds(
  diffIds: readonly Digest[],
  others: readonly (readonly Digest[])[],
): readonly Digest[] {
  let shared = 0;
  for (const other of others) {
    const firstDifference = diffIds.findIndex((diffId, index) => other[index] !== diffId);
    shared = Math.max(shared, firstDifference < 0 ? diffIds.length : firstDifference);
  }
  return chainIds(diffIds).slice(shared).reverse();
}
