/** The format of /etc/subuid and /etc/subgid. */

export interface SubordinateIds {
  /** The name or the numeric ID of the user who owns the range. */
  readonly name: string;
  readonly start: number;
  readonly count: number;
}

/** The kernel reserves this value for "no ID", so every ID is lower. */
const invalidId = 2 ** 32 - 1;

/** Returns the ranges in the file's order. It skips comments and lines that are not a valid range. */
export function parseSubordinateIds(text: string): SubordinateIds[] {
  return text.split("\n").flatMap((line) => {
    const [, name, start, count] = /^([^#:][^:]*):(\d+):(\d+)$/.exec(line.trim()) ?? [];
    if (name === undefined) return [];
    const range = { name, start: Number(start), count: Number(count) };
    return range.count > 0 && range.start + range.count <= invalidId ? [range] : [];
  });
}
