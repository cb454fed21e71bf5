/**
 * Formats and evaluates values as Go templates do, and defines the built-in template functions.
 * Values are JSON values, Maps or Dates. A Map is always treated as a Go map, never as a struct.
 */
import { printfWidthMax, TemplateError } from "./go-template-limits.ts";
import { defaultTimeLayout, formatGoTime } from "./go-time.ts";

/** Maximum number of decimal places that `toFixed` supports. */
const precisionMax = 100;

/** Formats a value like Go's %v. */
export function formatGoValue(value: unknown): string {
  if (value === null) return "<nil>";
  if (value === undefined) return "<no value>";
  if (Array.isArray(value)) return `[${value.map(formatGoValue).join(" ")}]`;
  if (typeof value !== "object") return String(value);
  if (value instanceof Date) return formatGoTime(value, defaultTimeLayout);
  if (!isMapLike(value)) return `{${Object.values(value).map(formatGoValue).join(" ")}}`;
  return `map[${rangeEntries(value)
    .map(([key, inner]) => `${String(key)}:${formatGoValue(inner)}`)
    .join(" ")}]`;
}

/** Returns false for values that Go templates consider empty. */
export function isTrue(value: unknown): boolean {
  if (value instanceof Date) return true;
  if (typeof value === "object" && value !== null) return rangeEntries(value).length > 0;
  return Boolean(value);
}

/**
 * Returns the items that `range` iterates over: array elements with their index, or map entries
 * sorted by key.
 */
export function rangeEntries(value: unknown): readonly (readonly [unknown, unknown])[] {
  if (Array.isArray(value)) return value.map((inner, at) => [at, inner] as const);
  if (typeof value !== "object" || value === null) return [];
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return entries.sort(([a], [b]) => (String(a) < String(b) ? -1 : 1));
}

/**
 * Returns whether a value is treated as a Go map rather than a struct. An object is a map if it is
 * empty or has a key that is not an exported Go field name. In a map, a missing key is not an
 * error.
 */
export function isMapLike(value: object): boolean {
  if (value instanceof Map) return true;
  const keys = Object.keys(value);
  return keys.length === 0 || keys.some((key) => !/^[A-Z]\w*$/.test(key));
}

/** Go's built-in template functions, and Docker's `join`. */
export const goFunctions: Readonly<Record<string, (...args: readonly unknown[]) => unknown>> = {
  len: (value) => (typeof value === "string" ? value.length : rangeEntries(value).length),
  index: (value, ...keys) => keys.reduce(getElement, value),
  join: (list, separator) =>
    Array.isArray(list) ? list.map(formatGoValue).join(String(separator)) : "",
  print: (...values) => values.map(formatGoValue).join(""),
  println: (...values) => `${values.map(formatGoValue).join(" ")}\n`,
  printf: (format, ...values) => printf(String(format), values),
  eq: (first, ...others) => others.map(formatGoValue).includes(formatGoValue(first)),
  ne: (first, second) => formatGoValue(first) !== formatGoValue(second),
  lt: (first, second) => Number(first) < Number(second),
  le: (first, second) => Number(first) <= Number(second),
  gt: (first, second) => Number(first) > Number(second),
  ge: (first, second) => Number(first) >= Number(second),
  not: (value) => !isTrue(value),
  and: (...values) => values.find((value) => !isTrue(value)) ?? values.at(-1),
  or: (...values) => values.find(isTrue) ?? values.at(-1),
};

function getElement(value: unknown, key: unknown): unknown {
  // A missing key in a string map yields the empty string.
  if (value instanceof Map) return value.get(key) ?? "";
  return (value as Record<string, unknown> | null | undefined)?.[String(key)];
}

function printf(format: string, values: readonly unknown[]): string {
  let next = 0;
  let widths = 0;
  return format.replace(
    /%(-?\d*)(?:\.(\d+))?([vsdqft%])/g,
    (_, width: string, digits: string, verb: string) => {
      if (verb === "%") return "%";
      const size = Number(width) || 0;
      widths += Math.abs(size);
      if (widths > printfWidthMax) {
        throw new TemplateError(`the widths add up to more than ${printfWidthMax} characters`);
      }
      if (verb === "f" && Number(digits) > precisionMax) {
        throw new TemplateError(`the precision is more than ${precisionMax} digits`);
      }
      const value = values[next];
      next += 1;
      const text =
        verb === "q"
          ? JSON.stringify(formatGoValue(value))
          : verb === "f"
            ? Number(value).toFixed(Number(digits ?? 6))
            : formatGoValue(value);
      return size < 0 ? text.padEnd(-size) : text.padStart(size);
    },
  );
}
