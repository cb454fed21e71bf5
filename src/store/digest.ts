/** A 64-bit hash of plain rows that does not depend on the order of their keys or of the rows. */
import { hash } from "node:crypto";
import type { Stored } from "../model/stored.ts";

/**
 * Sums the hashes of rows. The 64-bit sum is kept in two halves, because a number has only 53 bits
 * of precision.
 */
export class RowDigest {
  #high = 0;
  #low = 0;

  /** Adds one row of `table`. */
  add(table: string, row: Stored): void {
    const { high, low } = hashRow(table, row);
    const sum = this.#low + low;
    this.#low = sum >>> 0;
    this.#high = (this.#high + high + (sum > 0xffff_ffff ? 1 : 0)) >>> 0;
  }

  /** Returns the digest as 16 hex digits. */
  text(): string {
    return this.#high.toString(16).padStart(8, "0") + this.#low.toString(16).padStart(8, "0");
  }
}

interface RowHash {
  readonly high: number;
  readonly low: number;
}
/** Rows are immutable, so each row's hash is cached. */
const hashCache = new WeakMap<Stored, RowHash>();
/** A spec is most of a task, and the tasks of a service share it. */
const specHashCache = new WeakMap<object, string>();

/** Hashes one plain value. */
export function hashValue(value: unknown): string {
  return hash("sha1", canonicalJson(value));
}

function hashRow(table: string, row: Stored): RowHash {
  const cached = hashCache.get(row);
  if (cached !== undefined) return cached;
  const digits = hashValue([table, "spec" in row ? { ...row, spec: hashSpec(row.spec) } : row]);
  const rowHash = {
    high: Number.parseInt(digits.slice(0, 8), 16),
    low: Number.parseInt(digits.slice(8, 16), 16),
  };
  hashCache.set(row, rowHash);
  return rowHash;
}

function hashSpec(spec: unknown): string {
  if (typeof spec !== "object" || spec === null) return hashValue(spec);
  const digits = specHashCache.get(spec) ?? hashValue(spec);
  specHashCache.set(spec, digits);
  return digits;
}

/**
 * Serializes a value as JSON with sorted keys. Undefined members are omitted, as on the wire. It
 * uses plain loops because it is a hot path in simulations.
 */
function canonicalJson(value: unknown): string {
  if (typeof value !== "object" || value === null) return JSON.stringify(value) ?? "null";
  let text = "";
  if (Array.isArray(value)) {
    for (const item of value) text += `,${canonicalJson(item)}`;
    return `[${text.slice(1)}]`;
  }
  const members = value as Readonly<Record<string, unknown>>;
  for (const key of Object.keys(members).sort()) {
    const member = members[key];
    if (member !== undefined) text += `,${JSON.stringify(key)}:${canonicalJson(member)}`;
  }
  return `{${text.slice(1)}}`;
}
