/**
 * Long computations in pure code are generators that yield where they can be paused. The caller
 * either runs them without a pause (`runToCompletion`) or in time slices (time-slices.ts, the
 * controller loop).
 */
export type Steps<T = void> = Generator<undefined, T, undefined>;

/** The number of items that are processed between two yields. */
const itemsPerStep = 512;

/** Runs all steps without a pause and returns the result. */
export function runToCompletion<T>(steps: Steps<T>): T {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

export function* eachInSteps<T>(items: Iterable<T>, visit: (item: T) => void): Steps {
  let count = 0;
  for (const item of items) {
    visit(item);
    count += 1;
    if (count % itemsPerStep === 0) yield;
  }
}

export function* mapInSteps<T, U>(items: Iterable<T>, convert: (item: T) => U): Steps<U[]> {
  const converted: U[] = [];
  yield* eachInSteps(items, (item) => converted.push(convert(item)));
  return converted;
}

export function* filterInSteps<T>(items: Iterable<T>, keep: (item: T) => boolean): Steps<T[]> {
  const kept: T[] = [];
  yield* eachInSteps(items, (item) => keep(item) && kept.push(item));
  return kept;
}

/** Returns a sorted copy. The merge sort is stable, as `Array.prototype.sort` is. */
export function* sortInSteps<T>(items: readonly T[], compare: (a: T, b: T) => number): Steps<T[]> {
  if (items.length <= itemsPerStep) return items.toSorted(compare);
  const middle = items.length >>> 1;
  const left = yield* sortInSteps(items.slice(0, middle), compare);
  const right = yield* sortInSteps(items.slice(middle), compare);
  const merged: T[] = [];
  let l = 0;
  let r = 0;
  while (l < left.length && r < right.length) {
    merged.push((compare(left[l] as T, right[r] as T) <= 0 ? left[l++] : right[r++]) as T);
    if (merged.length % itemsPerStep === 0) yield;
  }
  yield;
  return merged.concat(left.slice(l), right.slice(r));
}
