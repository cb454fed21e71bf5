/** Reads and writes the numbers in Raft log files, which are 64-bit little-endian safe integers. */
import { assert } from "../../lib/assert.ts";

export function toDataView(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/** Writes a number as 8 bytes at `offset`. */
export function putNumber(view: DataView, offset: number, value: number): void {
  assert(
    Number.isSafeInteger(value) && value >= 0,
    "a number on disk is a non-negative safe integer",
  );
  view.setUint32(offset, value >>> 0, true);
  view.setUint32(offset + 4, Math.floor(value / 2 ** 32), true);
}

/**
 * Reads a number from the 8 bytes at `offset`. They have passed a checksum, so anything but a safe
 * integer is a bug.
 */
export function getNumber(view: DataView, offset: number): number {
  const value = view.getUint32(offset, true) + view.getUint32(offset + 4, true) * 2 ** 32;
  assert(Number.isSafeInteger(value), "a number on disk is a safe integer");
  return value;
}
