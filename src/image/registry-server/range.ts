/** The Range header of a request for a blob (RFC 9110, 14.2). */
import { Refusal } from "./refusal.ts";

/** First byte and the one behind the last; null: all of it. One range is given, several are answered with the whole. Throws RANGE_INVALID for one that the blob does not have. */
export function rangeOf(header: string | undefined, size: number): [number, number] | null {
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/.exec(header?.trim() ?? "") ?? [];
  if (first === "" && last === "") return null;
  const start = first === "" ? Math.max(size - Number(last), 0) : Number(first);
  const end = first === "" || last === "" ? size : Math.min(Number(last) + 1, size);
  if (start < end) return [start, end];
  throw new Refusal("RANGE_INVALID", `the blob has ${size} bytes, not ${header}`, {
    "content-range": `bytes */${size}`,
  });
}
