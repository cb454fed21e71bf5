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
 * for any other format and for a filter that is not in `supported`.
 */
export function parseFilters(text: string | undefined, supported: readonly string[]): Filters {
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
  for (const [name, requested] of Object.entries(parsed)) {
    if (!supported.includes(name)) throw failure("invalid", `invalid filter '${name}'`);
    const values = [...new Set(parseValues(requested))];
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

function parseValues(requested: unknown): readonly string[] {
  if (requested === null) return [];
  if (Array.isArray(requested) && requested.every((value) => typeof value === "string"))
    return requested;
  if (
    typeof requested === "object" &&
    Object.values(requested).every((isEnabled) => typeof isEnabled === "boolean")
  ) {
    return Object.keys(requested);
  }
  throw failure("invalid", "invalid filter");
}

/**
 * Returns a copy in which the values of the filter `name` are lowercase. `docker service ps` prints
 * "Running", and Docker accepts that spelling in filters.
 */
export function lowercaseFilter(filters: Filters, name: string): Filters {
  const requested = filters.get(name);
  if (requested === undefined) return filters;
  return new Map([...filters, [name, requested.map((value) => value.toLowerCase())]]);
}

/** Returns true if the filter is absent or one of its values equals `value`. */
export function matchesExactly(filters: Filters, name: string, value: string): boolean {
  const requested = filters.get(name);
  return requested === undefined || requested.length === 0 || requested.includes(value);
}

/** Returns true if the filter is absent or one of its values is a prefix of `value`. */
export function matchesPrefix(filters: Filters, name: string, value: string): boolean {
  const requested = filters.get(name);
  if (requested === undefined || requested.length === 0) return true;
  return requested.some((prefix) => value.startsWith(prefix));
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
  const requested = new Set(filters.get(name));
  if (requested.size === 0) return () => true;
  const matched = await matchingValues(`${name} filter`, requested, values);
  return (value) => requested.has(value) || matched.has(value);
}

/** Returns true if the labels contain every `key` and `key=value` of the filter. */
export function matchesLabels(filters: Filters, name: string, labels: Labels): boolean {
  return (filters.get(name) ?? []).every((requested) => {
    const separatorIndex = requested.indexOf("=");
    const key = separatorIndex < 0 ? requested : requested.slice(0, separatorIndex);
    if (!Object.hasOwn(labels, key)) return false;
    return separatorIndex < 0 || labels[key] === requested.slice(separatorIndex + 1);
  });
}

/** Returns the value of a boolean filter, or null if it is absent. */
export function booleanFilter(filters: Filters, name: string): boolean | null {
  const requested = filters.get(name);
  if (requested === undefined || requested.length === 0) return null;
  const parsedValues = new Set(requested.map((value) => booleanWords.get(value.toLowerCase())));
  const [singleValue] = parsedValues;
  if (parsedValues.size === 1 && singleValue !== undefined) return singleValue;
  throw failure("invalid", `invalid filter '${name}=[${requested.join(" ")}]'`);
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
