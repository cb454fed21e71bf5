/**
 * The rule for links between images: a parent exists, and no image is its own ancestor. An ID is
 * the digest of the configuration, so a build can reproduce its base image or an ancestor of it.
 */
import { followLinks } from "../../lib/follow-links.ts";
import type { Digest } from "./content-store.ts";

/** Returns the parent of an image, null if it has none, and undefined if the image does not exist. */
export type FindParent = (id: Digest) => Digest | null | undefined;

export function isValidParent(id: Digest, parent: Digest, findParent: FindParent): boolean {
  return findParent(parent) !== undefined && !followLinks(parent, findParent).includes(id);
}

/** Returns the images whose link to their parent is not valid. Each image is visited once. */
export function findInvalidLinks(ids: Iterable<Digest>, findParent: FindParent): readonly Digest[] {
  const invalid: Digest[] = [];
  const checked = new Set<Digest>();
  for (const id of ids) {
    if (checked.has(id)) continue;
    const chain = followLinks(id, (child) => {
      const parent = findParent(child);
      return parent && findParent(parent) !== undefined && !checked.has(parent) ? parent : null;
    });
    const last = chain.at(-1) ?? id;
    const parent = findParent(last);
    if (parent && !checked.has(parent)) {
      // The chain either returns to one of its images or ends at a missing one.
      const cycleStart = chain.indexOf(parent);
      invalid.push(...(cycleStart < 0 ? [last] : chain.slice(cycleStart)));
    }
    for (const image of chain) checked.add(image);
  }
  return invalid;
}
