/** Generic resources such as GPUs: how a node's are written, what is free of them, and which of them a task is given (swarmkit api/genericresource). */
import { failure, type ShoalError } from "../lib/errors.ts";
import type { GenericReservation, GenericResource } from "./resources.ts";

/** Longest kind or name, in characters: it becomes part of an environment variable and of each node's row. */
const wordLengthMax = 128;
/** Generic resources that one node may have by name. */
const namedMax = 1_000;

/** Reads `gpu=4` or `gpu=NAME` for each: a kind is counted or named, not both. Throws ShoalError("invalid"). */
export function parseGenericResources(texts: readonly string[]): readonly GenericResource[] {
  const found: GenericResource[] = [];
  for (const text of texts.flatMap((one) => one.split(","))) {
    const [kind = "", value = "", more] = text.split("=").map((word) => word.trim());
    if (more !== undefined || kind === "" || value === "") {
      throw invalid(`incorrect term ${text}, missing '=' or malformed expression`);
    }
    if ([kind, value].some((word) => word.length > wordLengthMax || /[\s\p{Cc}]/u.test(word))) {
      throw invalid(`${text}: a kind and a name are words of up to ${wordLengthMax} characters`);
    }
    const count = /^\d+$/.test(value) ? Number(value) : null;
    if (count === 0) throw invalid(`cannot ask for 0 resource ${kind}`);
    if (count !== null && !Number.isSafeInteger(count)) throw invalid(`${text} is too many`);
    const others = found.filter((resource) => resource.kind === kind);
    if (others.some((other) => (other.name === null) !== (count !== null))) {
      throw invalid(`mixed discrete and named resources in expression '${texts.join(",")}'`);
    }
    if (others.some((other) => other.name === (count === null ? value : null))) {
      throw invalid(`${kind} is given twice in '${texts.join(",")}'`);
    }
    found.push(
      count === null ? { kind, value: null, name: value } : { kind, value: count, name: null },
    );
  }
  if (found.length > namedMax) throw invalid(`a node has at most ${namedMax} of them`);
  return found;
}

/** How many of `kind` there are. */
export function countOf(resources: readonly GenericResource[], kind: string): number {
  let count = 0;
  for (const resource of resources) if (resource.kind === kind) count += resource.value ?? 1;
  return count;
}

/** The part of `free` that satisfies `wanted`: names first come, first served. Null when there is not enough. */
export function claim(
  free: readonly GenericResource[],
  wanted: readonly GenericReservation[],
): readonly GenericResource[] | null {
  const given = namedIn(wanted);
  if (!holds(free, given)) return null;
  const rest = without(free, given);
  for (const { kind, value, name } of wanted) {
    if (value === 0 || name !== undefined) continue;
    if (countOf(rest, kind) < value) return null;
    const named = rest.filter((resource) => resource.kind === kind && resource.name !== null);
    if (named.length > 0) given.push(...named.slice(0, value));
    else given.push({ kind, value, name: null });
  }
  return given;
}

/** The resources that are reserved by their names. */
export function namedIn(wanted: readonly GenericReservation[]): GenericResource[] {
  return wanted.flatMap(({ kind, name }) =>
    name === undefined ? [] : [{ kind, value: null, name }],
  );
}

/** Whether `given` is still there: each name, and as many as were counted. */
export function holds(
  free: readonly GenericResource[],
  given: readonly GenericResource[],
): boolean {
  return given.every(({ kind, value, name }) =>
    free.some(
      (resource) =>
        resource.kind === kind &&
        resource.name === name &&
        (resource.value === null || (value !== null && resource.value >= value)),
    ),
  );
}

/** The rest without `taken`; items of `taken` that are not there (any more) change nothing. */
export function without(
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
    for (const one of taken) if (one.kind === resource.kind) value -= one.value ?? 0;
    return value === resource.value ? [resource] : [{ ...resource, value }];
  });
}

/** `DOCKER_RESOURCE_GPU=a,b` for each kind, for the container's environment. */
export function genericResourceEnvironment(given: readonly GenericResource[]): readonly string[] {
  const byKind = new Map<string, string[]>();
  for (const { kind, value, name } of given) {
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
