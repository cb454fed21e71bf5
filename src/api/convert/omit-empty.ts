/** Removes unset fields from objects, like Go's `omitempty` tag. */

/**
 * Returns a copy without the fields that are undefined, null, false, 0, "", or an empty list or
 * map.
 */
export function omitEmpty(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const result: Record<string, unknown> = {};
  for (const name of Object.keys(fields)) {
    const value = fields[name];
    if (value === undefined || value === null || value === false || value === 0 || value === "") {
      continue;
    }
    if (typeof value === "object" && isEmpty(value)) continue;
    result[name] = value;
  }
  return result;
}

/**
 * Returns a copy without the fields that are undefined or null. Use it for Go pointer fields, where
 * a zero value is significant.
 */
export function omitNull(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  const result: Record<string, unknown> = {};
  for (const name of Object.keys(fields)) {
    const value = fields[name];
    if (value !== undefined && value !== null) result[name] = value;
  }
  return result;
}

function isEmpty(value: object): boolean {
  if (Array.isArray(value)) return value.length === 0;
  for (const _ in value) return false;
  return true;
}

/** Returns null for an empty list, as Go encodes a slice to which nothing was appended. */
export function nullIfEmpty<T>(list: readonly T[]): readonly T[] | null {
  return list.length === 0 ? null : list;
}
