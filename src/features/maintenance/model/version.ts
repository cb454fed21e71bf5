/** Compares the versions of releases. */

const versionPattern = /^(\d{1,9})\.(\d{1,9})\.(\d{1,9})(?:-([0-9A-Za-z.]{1,32}))?$/;

export function isVersion(text: string): boolean {
  return versionPattern.test(text);
}

/** Orders two versions that `isVersion` accepts. 0.3.0-dev precedes 0.3.0. */
export function compareVersions(a: string, b: string): number {
  const [left, right] = [a, b].map((text) => versionPattern.exec(text) ?? []);
  for (const index of [1, 2, 3]) {
    const difference = Number(left?.[index]) - Number(right?.[index]);
    if (difference !== 0) return difference;
  }
  const [first, second] = [left?.[4], right?.[4]];
  if (first === undefined || second === undefined) {
    return Number(first === undefined) - Number(second === undefined);
  }
  return first.localeCompare(second, "en", { numeric: true });
}
