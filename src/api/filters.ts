/**
 * Parses the `filters` query parameter and matches values against it. See api/types/filters in
 * moby.
 */
import { failure } from "../lib/errors.ts";
import { checkJsonLimits } from "../lib/json-limits.ts";
import type { Labels } from "../model/stored.ts";
import { matchingValues } from "../patterns/patterns.ts";
import { filterValuesMax } from "./limits.ts";

/** The values requested for each filter. */
export type Filters = ReadonlyMap<string, readonly string[]>;

/**
 * Parses `{"name":{"value":true}}` or the older `{"name":["value"]}`. Throws ShoalError("invalid")
 * for any other format and for a filter that is not in `known`.
 */
export function parseFilters(text: string | undefined, known: readonly string[]): Filters {
  const filters = new Map<string, readonly string[]>();
  if (text === undefined || text === "") return filters;
  checkJsonLimits(text, "invalid filter: the JSON");
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw failure("invalid", "invalid filter", error);
  }
  if (parsed === null) return filters;
  if (typeof parsed !== "object" || Array.isArray(parsed))
    throw failure("invalid", "invalid filter");
  for (const [name, wanted] of Object.entries(parsed)) {
    if (!known.includes(name)) throw failure("invalid", `invalid filter '${name}'`);
    const values = [...new Set(parseValues(wanted))];
    if (values.length > filterValuesMax) {
      throw failure(
        "invalid",
        `invalid filter '${name}': it has more than ${filterValuesMax} values`,
      );
    }
    filters.set(name, values);
  }
  return filters;
}

/**
 * Returns the `until` filter of a prune, or "". Multiple values are rejected, because ignoring one
 * could remove more than the user intended.
 */
export function pruneUntil(filters: Filters, name = "until"): string {
  const [value = "", other] = filters.get(name) ?? [];
  if (other !== undefined) throw failure("invalid", `more than one ${name} filter specified`);
  return value;
}

function parseValues(wanted: unknown): readonly string[] {
  if (wanted === null) return [];
  if (Array.isArray(wanted) && wanted.every((value) => typeof value === "string")) return wanted;
  if (typeof wanted === "object" && Object.values(wanted).every((on) => typeof on === "boolean")) {
    return Object.keys(wanted);
  }
  throw failure("invalid", "invalid filter");
}

/**
 * Returns a copy in which the values of the filter `name` are lowercase. `docker service ps` prints
 * "Running", and Docker accepts that spelling in filters.
 */
export function lowercaseFilter(filters: Filters, name: string): Filters {
  const wanted = filters.get(name);
  if (wanted === undefined) return filters;
  return new Map([...filters, [name, wanted.map((value) => value.toLowerCase())]]);
}

/** Returns true if the filter is absent or one of its values equals `value`. */
export function matchesExactly(filters: Filters, name: string, value: string): boolean {
  const wanted = filters.get(name);
  return wanted === undefined || wanted.length === 0 || wanted.includes(value);
}

/** Returns true if the filter is absent or one of its values is a prefix of `value`. */
export function matchesPrefix(filters: Filters, name: string, value: string): boolean {
  const wanted = filters.get(name);
  if (wanted === undefined || wanted.length === 0) return true;
  return wanted.some((prefix) => value.startsWith(prefix));
}

/**
 * Returns a predicate for the entries of `values`. It is true if the filter is absent or one of its
 * regular expressions matches. As in Docker, an invalid expression matches only itself. Throws
 * ShoalError("invalid") if matching exceeds a limit.
 */
export async function patternFilter(
  filters: Filters,
  name: string,
  values: readonly string[],
): Promise<(value: string) => boolean> {
  const wanted = new Set(filters.get(name));
  if (wanted.size === 0) return () => true;
  const matched = await matchingValues(`${name} filter`, wanted, values);
  return (value) => wanted.has(value) || matched.has(value);
}

/** Returns true if the labels contain every `key` and `key=value` of the filter. */
export function matchesLabels(filters: Filters, name: string, labels: Labels): boolean {
  return (filters.get(name) ?? []).every((wanted) => {
    const separatorIndex = wanted.indexOf("=");
    const key = separatorIndex < 0 ? wanted : wanted.slice(0, separatorIndex);
    if (!Object.hasOwn(labels, key)) return false;
    return separatorIndex < 0 || labels[key] === wanted.slice(separatorIndex + 1);
  });
}

/** Returns the value of a boolean filter, or null if it is absent. */
export function booleanFilter(filters: Filters, name: string): boolean | null {
  const wanted = filters.get(name);
  if (wanted === undefined || wanted.length === 0) return null;
  const parsedValues = new Set(wanted.map((value) => booleanWords.get(value.toLowerCase())));
  const [only] = parsedValues;
  if (parsedValues.size === 1 && only !== undefined) return only;
  throw failure("invalid", `invalid filter '${name}=[${wanted.join(" ")}]'`);
}

/** Throws Docker's error if the filter has a value that is not in `allowed`. */
export function requireValues(filters: Filters, name: string, allowed: readonly string[]): void {
  for (const value of filters.get(name) ?? []) {
    if (!allowed.includes(value)) throw failure("invalid", `Invalid ${name} filter: '${value}'`);
  }
}

const booleanWords: ReadonlyMap<string, boolean> = new Map([
  ["1", true],
  ["true", true],
  ["0", false],
  ["false", false],
]);
