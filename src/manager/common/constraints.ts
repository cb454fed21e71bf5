/** Evaluates a placement's constraints, and caches the parsed form. */

import { ShoalError } from "../../lib/errors.ts";
import { type Constraint, parseConstraints } from "../../model/constraint.ts";
import type { Node } from "../../model/node.ts";
import type { Placement } from "../../model/task.ts";
import { nodeMatches } from "../../scheduler/constraint.ts";
import type { View } from "../../store/types.ts";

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

/** Returns a clause that quotes the first constraint that no node meets, or null if there is none. */
export function describeImpossibleConstraint(
  placement: Placement | null,
  view: View,
): string | null {
  const nodes = [...view.table("nodes").all()];
  const index = (placement && cachedConstraints(placement))?.findIndex(
    (constraint) => !nodes.some((node) => nodeMatches([constraint], node)),
  );
  const expression = placement?.constraints[index ?? -1];
  return expression === undefined
    ? null
    : `no node meets the constraint ${JSON.stringify(expression)}`;
}
