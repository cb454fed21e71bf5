/**
 * Pages backward through a log search. All lines that a container writes at once have the same
 * time, and they can fill many pages, so a position is a time and a count.
 */
import { tailLinesMax } from "../../features/logs/model/limits.ts";

export interface LogPosition {
  /** In the format of a line's time. */
  readonly time: string;
  /** The number of lines with this time that later pages have shown. */
  readonly shown: number;
}

/** Reads the URL's parameter `before`. Throws if it is invalid. */
export function parsePosition(text: string): LogPosition | null {
  if (text === "") return null;
  const [, time = "", shown] = /^([\dT:-]{19}\.\d{9}Z)_(\d{1,7})$/.exec(text) ?? [];
  if (Date.parse(time) > 0) return { time, shown: Number(shown) };
  throw new Error(`The position "${text}" in this link is invalid. Search again.`);
}

/** Returns the parameter `before` of the page that precedes `lines`, which end at `end`. */
export function formatEarlierPosition(
  lines: readonly { readonly Time: string }[],
  end: LogPosition | null,
): string {
  const time = lines[0]?.Time;
  const shown = lines.filter(({ Time }) => Time === time).length;
  return `${time}_${shown + (end !== null && end.time === time ? end.shown : 0)}`;
}

/** Returns the searches that together have the last `count` lines before `end`, oldest first. */
export function listPageSearches(
  search: Readonly<Record<string, string>>,
  end: LogPosition | null,
  count: number,
): readonly Readonly<Record<string, string>>[] {
  if (end === null) return [{ ...search, tail: String(count) }];
  const endNs =
    BigInt(Date.parse(`${end.time.slice(0, 19)}Z`)) * 1_000_000n + BigInt(end.time.slice(20, 29));
  const until = formatSeconds(endNs);
  const tail = count + end.shown;
  if (tail <= tailLinesMax) return [{ ...search, until, tail: String(tail) }];
  return [
    { ...search, until: formatSeconds(endNs - 1n), tail: String(count) },
    { ...search, since: until, until, tail: "all" },
  ];
}

function formatSeconds(ns: bigint): string {
  return `${ns / 1_000_000_000n}.${String(ns % 1_000_000_000n).padStart(9, "0")}`;
}
