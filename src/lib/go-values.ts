/** Values as Go's templates see and print them, and the functions that every template has. Values are JSON; a Map is a map whatever its keys are. */
import { Mistake, printfWidthMax } from "./go-template-limits.ts";

/** Most digits after the decimal point that `toFixed` writes. */
const precisionMax = 100;

/** A value as Go's %v prints it. */
export function show(value: unknown): string {
  if (value === null) return "<nil>";
  if (value === undefined) return "<no value>";
  if (Array.isArray(value)) return `[${value.map(show).join(" ")}]`;
  if (typeof value !== "object") return String(value);
  if (!isMapLike(value)) return `{${Object.values(value).map(show).join(" ")}}`;
  return `map[${entriesOf(value)
    .map(([key, inner]) => `${String(key)}:${show(inner)}`)
    .join(" ")}]`;
}

/** False for what Go calls empty. */
export function isTrue(value: unknown): boolean {
  if (typeof value === "object" && value !== null) return entriesOf(value).length > 0;
  return Boolean(value);
}

/** The items that `range` iterates over: elements with their index, or a map's values by key. */
export function entriesOf(value: unknown): readonly (readonly [unknown, unknown])[] {
  if (Array.isArray(value)) return value.map((inner, at) => [at, inner] as const);
  if (typeof value !== "object" || value === null) return [];
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return entries.sort(([a], [b]) => (String(a) < String(b) ? -1 : 1));
}

/** Names with anything but Go field names in them are keys of a map, where an absent key is no error. */
export function isMapLike(value: object): boolean {
  if (value instanceof Map) return true;
  const keys = Object.keys(value);
  return keys.length === 0 || keys.some((key) => !/^[A-Z]\w*$/.test(key));
}

/** Go's own functions, and docker's `join`. */
export const goFunctions: Readonly<Record<string, (...args: readonly unknown[]) => unknown>> = {
  len: (value) => (typeof value === "string" ? value.length : entriesOf(value).length),
  index: (value, ...keys) => keys.reduce(elementOf, value),
  join: (list, separator) => (Array.isArray(list) ? list.map(show).join(String(separator)) : ""),
  print: (...values) => values.map(show).join(""),
  println: (...values) => `${values.map(show).join(" ")}\n`,
  printf: (format, ...values) => printf(String(format), values),
  eq: (first, ...others) => others.map(show).includes(show(first)),
  ne: (first, second) => show(first) !== show(second),
  lt: (first, second) => Number(first) < Number(second),
  le: (first, second) => Number(first) <= Number(second),
  gt: (first, second) => Number(first) > Number(second),
  ge: (first, second) => Number(first) >= Number(second),
  not: (value) => !isTrue(value),
  and: (...values) => values.find((value) => !isTrue(value)) ?? values.at(-1),
  or: (...values) => values.find(isTrue) ?? values.at(-1),
};

function elementOf(value: unknown, key: unknown): unknown {
  // A key that a map of texts lacks is the empty text.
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
        throw new Mistake(`the widths add up to more than ${printfWidthMax} characters`);
      }
      if (verb === "f" && Number(digits) > precisionMax) {
        throw new Mistake(`the precision is more than ${precisionMax} digits`);
      }
      const value = values[next];
      next += 1;
      const text =
        verb === "q"
          ? JSON.stringify(show(value))
          : verb === "f"
            ? Number(value).toFixed(Number(digits ?? 6))
            : show(value);
      return size < 0 ? text.padEnd(-size) : text.padStart(size);
    },
  );
}
