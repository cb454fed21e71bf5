/** Sorts long lists without blocking the event loop. */
import type { TimeSlices } from "./time-slices.ts";

/** The maximum number of strings that are sorted without yielding. */
const runLength = 4_096;

/** Sorts like `toSorted()` without a comparator. */
export async function sortedInSlices(
  texts: readonly string[],
  slices: TimeSlices,
): Promise<readonly string[]> {
  if (slices.isExpired()) await slices.next();
  if (texts.length <= runLength) return texts.toSorted();
  const left = await sortedInSlices(texts.slice(0, texts.length >> 1), slices);
  const right = await sortedInSlices(texts.slice(texts.length >> 1), slices);
  const merged: string[] = [];
  for (let l = 0, r = 0; ;) {
    const [a, b] = [left[l], right[r]];
    if (a === undefined || b === undefined) return merged.concat(left.slice(l), right.slice(r));
    const takesLeft = a <= b;
    merged.push(takesLeft ? a : b);
    if (takesLeft) l += 1;
    else r += 1;
    if (merged.length % runLength === 0 && slices.isExpired()) await slices.next();
  }
}
