/** Parses the Range header of a blob request (RFC 9110, 14.2). */
import { RegistryError } from "./errors.ts";

/**
 * Returns the start and exclusive end offsets, or null to send the whole blob. A request for
 * multiple ranges gets the whole blob. Throws RANGE_INVALID if the range cannot be satisfied.
 */
export function parseRange(header: string | undefined, size: number): [number, number] | null {
  const [, first = "", last = ""] = /^bytes=(\d*)-(\d*)$/.exec(header?.trim() ?? "") ?? [];
  if (first === "" && last === "") return null;
  const start = first === "" ? Math.max(size - Number(last), 0) : Number(first);
  const end = first === "" || last === "" ? size : Math.min(Number(last) + 1, size);
  if (start < end) return [start, end];
  throw new RegistryError(
    "RANGE_INVALID",
    `the range ${header} is not satisfiable: the blob has ${size} bytes`,
    {
      "content-range": `bytes */${size}`,
    },
  );
}
