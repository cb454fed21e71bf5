/** The `filters` parameter in both of its forms, and how values are matched (moby api/types/filters). */
import { failure } from "../lib/errors.ts";
import { checkJsonLimits } from "../lib/json-limits.ts";
import type { Labels } from "../model/stored.ts";
import { matchingValues } from "../patterns/patterns.ts";
import { filterValuesMax } from "./limits.ts";

/** The values requested for each filter. */
export type Filters = ReadonlyMap<string, readonly string[]>;

/**
 * Reads `{"name":{"value":true}}` or the older `{"name":["value"]}`. Throws ShoalError("invalid") on anything else, and on a
 * filter that is not among `known`.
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
    const values = [...new Set(valuesOf(wanted))];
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

/** Returns the `until` filter of a prune, or "". Several values are refused, because ignoring one would remove more than was asked. */
export function pruneUntil(filters: Filters, name = "until"): string {
  const [value = "", other] = filters.get(name) ?? [];
  if (other !== undefined) throw failure("invalid", `more than one ${name} filter specified`);
  return value;
}

function valuesOf(wanted: unknown): readonly string[] {
  if (wanted === null) return [];
  if (Array.isArray(wanted) && wanted.every((value) => typeof value === "string")) return wanted;
  if (typeof wanted === "object" && Object.values(wanted).every((on) => typeof on === "boolean")) {
    return Object.keys(wanted);
  }
  throw failure("invalid", "invalid filter");
}

/** The same with lower-case values of the filter `name`: `docker service ps` prints "Running", and docker takes that word back. */
export function inLowerCase(filters: Filters, name: string): Filters {
  const wanted = filters.get(name);
  if (wanted === undefined) return filters;
  return new Map([...filters, [name, wanted.map((value) => value.toLowerCase())]]);
}

/** True when the filter was not given, or one of its values is `value`. */
export function matchesExactly(filters: Filters, name: string, value: string): boolean {
  const wanted = filters.get(name);
  return wanted === undefined || wanted.length === 0 || wanted.includes(value);
}

/** True when the filter was not given, or `value` begins with one of its values. */
export function matchesPrefix(filters: Filters, name: string, value: string): boolean {
  const wanted = filters.get(name);
  if (wanted === undefined || wanted.length === 0) return true;
  return wanted.some((start) => value.startsWith(start));
}

/**
 * Returns a test for the given values: it passes if the filter is absent, or if one of the filter's regular expressions
 * is found in the value. As in Docker, an invalid expression matches only itself. Throws ShoalError("invalid") past a limit.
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

/** True when every `key` and `key=value` of the filter is among the labels. */
export function matchesLabels(filters: Filters, name: string, labels: Labels): boolean {
  return (filters.get(name) ?? []).every((wanted) => {
    const at = wanted.indexOf("=");
    const key = at < 0 ? wanted : wanted.slice(0, at);
    if (!Object.hasOwn(labels, key)) return false;
    return at < 0 || labels[key] === wanted.slice(at + 1);
  });
}

/** The filter as a yes or no; null where it was not given. */
export function booleanFilter(filters: Filters, name: string): boolean | null {
  const wanted = filters.get(name);
  if (wanted === undefined || wanted.length === 0) return null;
  const truths = new Set(wanted.map((value) => booleanWords.get(value.toLowerCase())));
  const [only] = truths;
  if (truths.size === 1 && only !== undefined) return only;
  throw failure("invalid", `invalid filter '${name}=[${wanted.join(" ")}]'`);
}

/** Refuses values that the filter does not know, in docker's words. */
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
