/** Suggests names for a misspelled word. */

/** Longer words are not compared, because the cost is the product of the lengths. */
const wordLengthMax = 128;

/** Returns the names that are nearest to `word`, if they differ by no more than a typing error. */
export function closestNames(word: string, names: readonly string[]): string[] {
  if (word.length > wordLengthMax) return [];
  const distances = names.map((name) => editDistance(word.toLowerCase(), name.toLowerCase()));
  const minDistance = distances.reduce((a, b) => Math.min(a, b), word.length < 4 ? 1 : 2);
  return names.filter((_, index) => distances[index] === minDistance);
}

/** Returns the Levenshtein distance. */
export function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let i = 0; i < a.length; i++) {
    const next = [i + 1];
    for (let j = 0; j < b.length; j++) {
      const replace = (row[j] ?? 0) + (a[i] === b[j] ? 0 : 1);
      next.push(Math.min(replace, (row[j + 1] ?? 0) + 1, (next[j] ?? 0) + 1));
    }
    row = next;
  }
  return row[b.length] ?? 0;
}
