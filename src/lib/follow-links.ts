/**
 * Returns `first` and the items that `next` leads to from it, in order. The walk ends at a missing
 * link or before an item would repeat, so it is safe on stored references that form a cycle.
 */
export function followLinks<T>(first: T, next: (item: T) => T | null | undefined): readonly T[] {
  const visited = new Set([first]);
  for (const item of visited) {
    const following = next(item);
    if (following !== null && following !== undefined) visited.add(following);
  }
  return [...visited];
}
