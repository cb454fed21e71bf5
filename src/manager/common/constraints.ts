/** Evaluates a placement's constraints, and caches the parsed form. */
import { ShoalError } from "../../lib/errors.ts";
import { type Constraint, parseConstraints } from "../../model/constraint.ts";
import type { Node } from "../../model/node.ts";
import type { Placement } from "../../model/task.ts";
import { nodeMatches } from "../../scheduler/constraint.ts";

/**
 * Returns whether `node` meets all constraints of `placement`. Malformed constraints, which
 * validation normally rejects, match no node.
 */
export function meetsConstraints(placement: Placement | null, node: Node): boolean {
  if (placement === null || placement.constraints.length === 0) return true;
  const constraints = cachedConstraints(placement);
  return constraints !== null && nodeMatches(constraints, node);
}

/** Placements are immutable, so their parsed constraints can be cached. */
const constraintCache = new WeakMap<Placement, readonly Constraint[] | null>();

function cachedConstraints(placement: Placement): readonly Constraint[] | null {
  const cached = constraintCache.get(placement);
  if (cached !== undefined) return cached;
  const constraints = parse(placement.constraints);
  constraintCache.set(placement, constraints);
  return constraints;
}

function parse(expressions: readonly string[]): readonly Constraint[] | null {
  try {
    return parseConstraints(expressions);
  } catch (error) {
    if (error instanceof ShoalError && error.code === "invalid") return null;
    throw error;
  }
}
