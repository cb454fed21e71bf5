/** Chain ids: a layer together with those beneath it (image-spec config.md). */
import type { Digest } from "../../format/content-store.ts";
import { digestOf } from "../content/content-store.ts";

/** The chain id of each layer, lowest first. */
function chainIds(diffIds: readonly Digest[]): readonly Digest[] {
  const chains: Digest[] = [];
  for (const diffId of diffIds) {
    const below = chains.at(-1);
    chains.push(
      below === undefined ? diffId : digestOf(new TextEncoder().encode(`${below} ${diffId}`)),
    );
  }
  return chains;
}

/** The chains of `diffIds` that none of `others` begins with, uppermost first. */
export function ownChains(
  diffIds: readonly Digest[],
  others: readonly (readonly Digest[])[],
): readonly Digest[] {
  let shared = 0;
  for (const other of others) {
    const differ = diffIds.findIndex((diffId, at) => other[at] !== diffId);
    shared = Math.max(shared, differ < 0 ? diffIds.length : differ);
  }
  return chainIds(diffIds).slice(shared).reverse();
}
