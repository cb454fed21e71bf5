/** The benchmark's key-value state machine, and the encoding of its entries and snapshots. */

/** The size of an entry's header: the proposing process's tag and its sequence number. */
export const reservedBytes = 8;
/** The size of a row's key length (one byte) and value length (four bytes). */
const rowHeadBytes = 1 + 4;

/**
 * An entry consists of a tag, a sequence number, the key length (one byte), the key and the value.
 */
export class KeyValueMachine {
  /**
   * Rows are stored in snapshot format (key length, key, value length, value), so that taking a
   * snapshot is a plain copy.
   */
  readonly #rows: Map<string, Buffer> = new Map();

  /** Applies an entry. Returns its sequence number if it has `ownTag`, and otherwise null. */
  apply(data: Uint8Array, ownTag: number): number | null {
    const entry = asBuffer(data);
    const keyBytes = entry.readUInt8(reservedBytes);
    const key = entry.toString("latin1", reservedBytes + 1, reservedBytes + 1 + keyBytes);
    const from = reservedBytes + 1 + keyBytes;
    const rowBytes = rowHeadBytes + keyBytes + entry.length - from;
    let row = this.#rows.get(key);
    // Copy the value, in place if it fits. A reference would keep the entry's much larger buffer
    // alive.
    if (row === undefined || row.length !== rowBytes) {
      row = Buffer.allocUnsafeSlow(rowBytes);
      entry.copy(row, 0, reservedBytes, from);
      row.writeUInt32BE(entry.length - from, 1 + keyBytes);
      this.#rows.set(key, row);
    }
    entry.copy(row, rowHeadBytes + keyBytes, from);
    return entry.readUInt32BE(0) === ownTag ? entry.readUInt32BE(4) : null;
  }

  get(key: string): Buffer | null {
    return this.#rows.get(key)?.subarray(rowHeadBytes + key.length) ?? null;
  }

  save(): Uint8Array {
    let bytes = 0;
    for (const row of this.#rows.values()) bytes += row.length;
    const out = new Uint8Array(bytes);
    let at = 0;
    for (const row of this.#rows.values()) {
      out.set(row, at);
      at += row.length;
    }
    return out;
  }

  load(snapshot: Uint8Array): void {
    this.#rows.clear();
    const from = asBuffer(snapshot);
    for (let at = 0; at < from.length;) {
      const keyBytes = from.readUInt8(at);
      const end = at + rowHeadBytes + keyBytes + from.readUInt32BE(at + 1 + keyBytes);
      const row = Buffer.allocUnsafeSlow(end - at);
      from.copy(row, 0, at, end);
      this.#rows.set(row.toString("latin1", 1, 1 + keyBytes), row);
      at = end;
    }
  }
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes)
    ? bytes
    : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
