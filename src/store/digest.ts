/** A 64-bit hash of plain rows that does not depend on the order of their keys or of the rows. */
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

function hashRow(table: string, row: Stored): RowHash {
  const cached = hashCache.get(row);
  if (cached !== undefined) return cached;
  const hash = hashText(`${table}:${canonicalJson(row)}`);
  hashCache.set(row, hash);
  return hash;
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

/**
 * Computes two 32-bit hashes of the text: FNV-1a, and a multiply-rotate hash with MurmurHash3's
 * constants.
 */
function hashText(text: string): RowHash {
  let low = 0x811c_9dc5;
  let high = 0x9747_b28c;
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i);
    low = Math.imul(low ^ (unit & 0xff), 0x0100_0193);
    low = Math.imul(low ^ (unit >>> 8), 0x0100_0193);
    high = Math.imul(high ^ Math.imul(unit, 0xcc9e_2d51), 0x1b87_3593);
    high = ((high << 13) | (high >>> 19)) >>> 0;
  }
  return { high: finalizeHash(high ^ text.length), low: finalizeHash(low) };
}

/**
 * Applies MurmurHash3's finalizer, which mixes all bits so that hashes do not cancel out in a sum.
 */
function finalizeHash(hash: number): number {
  let h = hash;
  h = Math.imul(h ^ (h >>> 16), 0x85eb_ca6b);
  h = Math.imul(h ^ (h >>> 13), 0xc2b2_ae35);
  return (h ^ (h >>> 16)) >>> 0;
}
