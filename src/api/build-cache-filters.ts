/** Selects records of the build cache, for `POST /build/prune` and for BuildKit's Prune and DiskUsage calls. */

import type { CachedStep } from "../backend/builds.ts";
import { failure } from "../lib/errors.ts";

export interface PruneLimits {
  /** Filter expressions in the syntax that `stepFilter` parses. */
  readonly filters: readonly string[];
  /** Records that were used at or after this time are kept. */
  readonly unusedSinceMs: number | null;
  /** The most recently used records are kept up to the larger of these two sizes. */
  readonly reservedBytes: number;
  readonly maxUsedBytes: number;
  readonly minFreeBytes: number;
}

/** Returns a predicate that matches the records of `steps` that a prune may remove. */
export function prunableSteps(
  steps: readonly CachedStep[],
  { filters, unusedSinceMs, reservedBytes, maxUsedBytes, minFreeBytes }: PruneLimits,
): (step: CachedStep) => boolean {
  if (minFreeBytes > 0) {
    throw failure("not-implemented", "min-free-space is not supported; use max-used-space");
  }
  const keptBytes = Math.max(reservedBytes, maxUsedBytes);
  let cumulativeBytes = 0;
  const prunable = steps
    .toSorted((a, b) => b.lastUsedAtMs - a.lastUsedAtMs)
    .filter((step) => {
      cumulativeBytes += step.sizeBytes;
      return cumulativeBytes > keptBytes || keptBytes === 0;
    })
    .filter((step) => unusedSinceMs === null || step.lastUsedAtMs < unusedSinceMs)
    .filter(stepFilter(filters));
  const ids = new Set(prunable.map(({ id }) => id));
  return ({ id }) => ids.has(id);
}

/**
 * Compiles filters such as `id==x`, `id~=x`, `type==regular`, `inuse`, `shared` and `private` into
 * a predicate. A record must match all comma-separated conditions of at least one filter.
 */
export function stepFilter(filters: readonly string[]): (step: CachedStep) => boolean {
  // Clients send an empty string when the user specified no filter.
  const nonEmpty = filters.filter((filter) => filter !== "");
  const alternatives = nonEmpty.map((filter) => filter.split(",").map(parseCondition));
  return (step) =>
    alternatives.length === 0 ||
    alternatives.some((conditions) => conditions.every((matches) => matches(step)));
}

export function getRecordType({ isMount }: CachedStep): string {
  return isMount ? "exec.cachemount" : "regular";
}

function parseCondition(text: string): (step: CachedStep) => boolean {
  const [, name = "", operator = "", value = ""] = /^(\w+)(==|!=|~=)?(.*)$/.exec(text.trim()) ?? [];
  const getField = (step: CachedStep): string => {
    const fields: Readonly<Record<string, string>> = {
      id: step.id,
      parent: "",
      type: getRecordType(step),
      description: step.description,
      inuse: String(step.inUse),
      mutable: String(step.isMount === true),
      immutable: String(!step.isMount),
      shared: String(!step.isMount),
      private: String(step.isMount === true),
    };
    const found = fields[name];
    if (found !== undefined) return found;
    throw failure(
      "invalid",
      `unknown filter ${text}; the supported filters are ${Object.keys(fields).join(", ")}`,
    );
  };
  if (operator === "") return (step) => getField(step) === "true";
  if (operator === "~=") return (step) => getField(step).includes(value);
  return (step) => (getField(step) === value) === (operator === "==");
}
