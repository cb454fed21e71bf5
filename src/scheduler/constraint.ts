/** Evaluates placement constraints against nodes (swarmkit manager/constraint/constraint.go). */

import { contains, parseCidr, parseIpv4 } from "../lib/ipv4.ts";
import type { Constraint } from "../model/constraint.ts";
import type { Node } from "../model/node.ts";

/**
 * Returns whether the node meets every constraint. Keys and values are case-insensitive, but label
 * names are case-sensitive.
 */
export function nodeMatches(constraints: readonly Constraint[], node: Node): boolean {
  return firstUnmet(constraints, node) === null;
}

/** Returns the first constraint that the node does not meet, or null. */
export function firstUnmet(constraints: readonly Constraint[], node: Node): Constraint | null {
  return constraints.find((constraint) => !meets(constraint, node)) ?? null;
}

/** Returns the node's value for the constraint's key, or null if the key is unknown. */
export function nodeValue(constraint: Constraint, node: Node): string | null {
  const key = constraint.key.toLowerCase();
  const description = node.description;
  if (key === "node.id") return node.id;
  if (key === "node.hostname") return description?.hostname ?? "";
  if (key === "node.ip") return node.address;
  if (key === "node.role") return node.role;
  if (key === "node.platform.os") return description?.os ?? "";
  if (key === "node.platform.arch") return description?.architecture ?? "";
  return labelValue(constraint.key, node);
}

/**
 * Returns the value of `node.labels.NAME` or `engine.labels.NAME`, or "" if the node lacks the
 * label. Returns null for any other key.
 */
export function labelValue(key: string, node: Node): string | null {
  for (const [prefix, labels] of [
    ["node.labels.", node.spec.labels],
    ["engine.labels.", node.description?.engineLabels ?? {}],
  ] as const) {
    if (key.length <= prefix.length) continue;
    if (key.slice(0, prefix.length).toLowerCase() !== prefix) continue;
    const name = key.slice(prefix.length);
    return Object.hasOwn(labels, name) ? (labels[name] ?? "") : "";
  }
  return null;
}

function meets(constraint: Constraint, node: Node): boolean {
  const actual = nodeValue(constraint, node);
  if (actual === null) return false;
  const equal =
    constraint.key.toLowerCase() === "node.ip"
      ? addressEquals(constraint.value, actual)
      : actual.toLowerCase() === constraint.value.toLowerCase();
  // A malformed address is neither equal nor unequal.
  if (equal === null) return false;
  return equal === (constraint.operator === "==");
}

/**
 * Returns whether `address` equals `expected` or is in that CIDR block. Returns null if `expected`
 * is malformed.
 */
function addressEquals(expected: string, address: string): boolean | null {
  const actual = parseIpv4(address);
  const single = parseIpv4(expected);
  if (single !== null) return actual === single;
  const range = parseCidr(expected);
  if (range !== null) return actual !== null && contains(range.block, actual);
  // Nodes have IPv4 addresses, so a valid IPv6 address never matches.
  return isIpv6(expected.split("/")[0] ?? "") ? false : null;
}

function isIpv6(text: string): boolean {
  const halves = text.split("::");
  if (halves.length > 2) return false;
  const groups = halves.flatMap((half) => (half === "" ? [] : half.split(":")));
  if (!groups.every((group) => /^[0-9a-f]{1,4}$/i.test(group))) return false;
  return halves.length === 2 ? groups.length <= 7 : groups.length === 8;
}
