/**
 * Parses a node's generic resources, such as GPUs, and assigns the free ones to tasks (swarmkit
 * api/genericresource).
 */
import { failure, type ShoalError } from "../lib/errors.ts";
import type { GenericReservation, GenericResource } from "./resources.ts";

/**
 * Maximum length of a kind or name, in characters. Both appear in an environment variable and in
 * the node's row.
 */
const wordLengthMax = 128;
/** Maximum number of generic resources on one node. */
const resourcesMax = 1_000;

/**
 * Parses entries such as `gpu=4` or `gpu=NAME`. A kind is either counted or named, not both. Throws
 * ShoalError("invalid").
 */
export function parseGenericResources(texts: readonly string[]): readonly GenericResource[] {
  const resources: GenericResource[] = [];
  for (const text of texts.flatMap((item) => item.split(","))) {
    const [kind = "", value = "", extra] = text.split("=").map((word) => word.trim());
    if (extra !== undefined || kind === "" || value === "") {
      throw invalid(`incorrect term ${text}, missing '=' or malformed expression`);
    }
    if ([kind, value].some((word) => word.length > wordLengthMax || /[\s\p{Cc}]/u.test(word))) {
      throw invalid(
        `${text}: the kind and the name must each be a single word of up to ${wordLengthMax} characters`,
      );
    }
    const count = /^\d+$/.test(value) ? Number(value) : null;
    if (count === 0) throw invalid(`cannot ask for 0 resource ${kind}`);
    if (count !== null && !Number.isSafeInteger(count))
      throw invalid(`${text}: the count is too large`);
    const sameKind = resources.filter((resource) => resource.kind === kind);
    if (sameKind.some((other) => (other.name === null) !== (count !== null))) {
      throw invalid(`mixed discrete and named resources in expression '${texts.join(",")}'`);
    }
    if (sameKind.some((other) => other.name === (count === null ? value : null))) {
      throw invalid(`${kind} is given twice in '${texts.join(",")}'`);
    }
    resources.push(
      count === null ? { kind, value: null, name: value } : { kind, value: count, name: null },
    );
  }
  if (resources.length > resourcesMax)
    throw invalid(`a node can have at most ${resourcesMax} generic resources`);
  return resources;
}

/** Returns the number of resources of the given kind. */
export function countResources(resources: readonly GenericResource[], kind: string): number {
  let count = 0;
  for (const resource of resources) if (resource.kind === kind) count += resource.value ?? 1;
  return count;
}

/**
 * Selects resources from `free` that satisfy `reservations`, taking named resources in order.
 * Returns null if there are not enough.
 */
export function claimResources(
  free: readonly GenericResource[],
  reservations: readonly GenericReservation[],
): readonly GenericResource[] | null {
  const assigned = namedReservations(reservations);
  if (!includesResources(free, assigned)) return null;
  const rest = subtractResources(free, assigned);
  for (const { kind, value, name } of reservations) {
    if (value === 0 || name !== undefined) continue;
    if (countResources(rest, kind) < value) return null;
    const named = rest.filter((resource) => resource.kind === kind && resource.name !== null);
    if (named.length > 0) assigned.push(...named.slice(0, value));
    else assigned.push({ kind, value, name: null });
  }
  return assigned;
}

/** Returns the resources that are reserved by name. */
export function namedReservations(reservations: readonly GenericReservation[]): GenericResource[] {
  return reservations.flatMap(({ kind, name }) =>
    name === undefined ? [] : [{ kind, value: null, name }],
  );
}

/**
 * Returns whether `free` includes all of `assigned`: every named resource, and at least the amount
 * of each counted one.
 */
export function includesResources(
  free: readonly GenericResource[],
  assigned: readonly GenericResource[],
): boolean {
  return assigned.every(({ kind, value, name }) =>
    free.some(
      (resource) =>
        resource.kind === kind &&
        resource.name === name &&
        (resource.value === null || (value !== null && resource.value >= value)),
    ),
  );
}

/** Returns `free` minus `taken`. Items of `taken` that are not in `free` are ignored. */
export function subtractResources(
  free: readonly GenericResource[],
  taken: readonly GenericResource[],
): readonly GenericResource[] {
  if (taken.length === 0) return free;
  return free.flatMap((resource): readonly GenericResource[] => {
    if (resource.name !== null) {
      const isTaken = taken.some(
        ({ kind, name }) => kind === resource.kind && name === resource.name,
      );
      return isTaken ? [] : [resource];
    }
    let value = resource.value;
    for (const item of taken) if (item.kind === resource.kind) value -= item.value ?? 0;
    return value === resource.value ? [resource] : [{ ...resource, value }];
  });
}

/** Returns one environment variable for each kind, such as `DOCKER_RESOURCE_GPU=a,b`. */
export function genericResourceEnvironment(
  assigned: readonly GenericResource[],
): readonly string[] {
  const byKind = new Map<string, string[]>();
  for (const { kind, value, name } of assigned) {
    const values = byKind.get(kind) ?? [];
    byKind.set(kind, values);
    values.push(name ?? String(value));
  }
  return [...byKind].map(
    ([kind, values]) => `DOCKER_RESOURCE_${kind.toUpperCase()}=${values.join(",")}`,
  );
}

function invalid(text: string): ShoalError {
  return failure("invalid", `could not parse GenericResource: ${text}`);
}
