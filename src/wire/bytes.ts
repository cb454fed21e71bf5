/** Writes and reads big-endian binary fields. Every length is validated before it is used. */
import { assert } from "../lib/assert.ts";
import { failure } from "../lib/errors.ts";

/**
 * Blocks of this size or larger are passed by reference. Smaller ones are copied into the scratch
 * buffer.
 */
const blockCopyBytesMax: number = 32 * 1024;
const scratchBytesMin: number = 4 * 1024;
/** A scratch buffer that has grown beyond this size is released after use. */
const retainedScratchBytesMax: number = 1024 * 1024;
const highWord = 0x1_0000_0000;

/**
 * Collects fields, which `finish` returns as a list of buffers. A writer can be reused for the next
 * frame.
 */
export class ByteWriter {
  #scratch: Buffer = Buffer.allocUnsafeSlow(scratchBytesMin);
  #offset = 0;
  /** The large blocks. Each one belongs before the scratch buffer's byte at the offset `before`. */
  #blocks: { readonly before: number; readonly block: Uint8Array }[] = [];
  #blockBytes = 0;

  /** The number of bytes written so far. */
  get length(): number {
    return this.#offset + this.#blockBytes;
  }

  u8(value: number): void {
    this.#ensureCapacity(1);
    this.#scratch[this.#offset] = value;
    this.#offset += 1;
  }

  u16(value: number): void {
    this.#ensureCapacity(2);
    this.#offset = this.#scratch.writeUInt16BE(value, this.#offset);
  }

  u32(value: number): void {
    this.#ensureCapacity(4);
    this.#offset = this.#scratch.writeUInt32BE(value, this.#offset);
  }

  /** Writes an integer from 0 to 2^53-1 in eight bytes. */
  u53(value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, "the value is a non-negative safe integer");
    this.#ensureCapacity(8);
    this.#offset = writeU53(this.#scratch, value, this.#offset);
  }

  /** Writes a length-prefixed string of at most 255 bytes of UTF-8. */
  text(value: string): void {
    this.#ensureCapacity(1 + 3 * value.length);
    const bytes = this.#scratch.write(value, this.#offset + 1, "utf8");
    assert(bytes <= 255, "a text on the wire has at most 255 bytes");
    this.#scratch[this.#offset] = bytes;
    this.#offset += 1 + bytes;
  }

  /**
   * Writes raw bytes without a length prefix. A large block is not copied, so the caller must not
   * modify it afterward.
   */
  block(bytes: Uint8Array): void {
    if (bytes.byteLength < blockCopyBytesMax) {
      this.#ensureCapacity(bytes.byteLength);
      this.#scratch.set(bytes, this.#offset);
      this.#offset += bytes.byteLength;
      return;
    }
    this.#blocks.push({ before: this.#offset, block: bytes });
    this.#blockBytes += bytes.byteLength;
  }

  /** Reserves four bytes for a length, which `endLength` fills in. */
  beginLength(): { readonly slot: number; readonly from: number } {
    this.u32(0);
    return { slot: this.#offset - 4, from: this.length };
  }

  /** Fills in the number of bytes that were written since `beginLength`. */
  endLength(reservation: { readonly slot: number; readonly from: number }): void {
    this.#scratch.writeUInt32BE(this.length - reservation.from, reservation.slot);
  }

  /**
   * Returns all written bytes in order and resets the writer. Large blocks are returned by
   * reference.
   */
  finish(): readonly Uint8Array[] {
    const pieces: Uint8Array[] = [];
    let from = 0;
    for (const { before, block } of this.#blocks) {
      if (before > from) pieces.push(this.#copy(from, before));
      pieces.push(block);
      from = before;
    }
    if (this.#offset > from || pieces.length === 0) pieces.push(this.#copy(from, this.#offset));
    this.reset();
    return pieces;
  }

  /** Discards everything that was written. */
  reset(): void {
    this.#offset = 0;
    this.#blocks = [];
    this.#blockBytes = 0;
    if (this.#scratch.length > retainedScratchBytesMax) {
      this.#scratch = Buffer.allocUnsafeSlow(scratchBytesMin);
    }
  }

  #copy(from: number, to: number): Buffer {
    const piece = Buffer.allocUnsafe(to - from);
    this.#scratch.copy(piece, 0, from, to);
    return piece;
  }

  #ensureCapacity(bytes: number): void {
    const needed = this.#offset + bytes;
    if (needed <= this.#scratch.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#scratch.length));
    this.#scratch.copy(grown, 0, 0, this.#offset);
    this.#scratch = grown;
  }
}

/**
 * Reads a ByteWriter's output from an untrusted peer. It throws only ShoalError("invalid"), and
 * never allocates memory based on an unchecked length.
 */
export class ByteReader {
  readonly #bytes: Buffer;
  readonly #description: string;
  readonly #spansWholeBuffer: boolean;
  #offset = 0;
  #end: number;

  /** `description` names the value in errors. */
  constructor(bytes: Uint8Array, description: string) {
    this.#bytes = Buffer.isBuffer(bytes)
      ? bytes
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#description = description;
    this.#end = bytes.byteLength;
    this.#spansWholeBuffer = bytes.byteLength === bytes.buffer.byteLength;
  }

  /** The number of bytes left to read. */
  get remaining(): number {
    return this.#end - this.#offset;
  }

  fail(reason: string): never {
    throw failure("invalid", `decoding ${this.#description} at byte ${this.#offset}: ${reason}`);
  }

  u8(field: string): number {
    return this.#bytes[this.#advance(1, field)] as number;
  }

  u16(field: string): number {
    return this.#bytes.readUInt16BE(this.#advance(2, field));
  }

  u32(field: string): number {
    return this.#bytes.readUInt32BE(this.#advance(4, field));
  }

  u53(field: string): number {
    const value = readU53(this.#bytes, this.#advance(8, field));
    if (value > Number.MAX_SAFE_INTEGER) this.fail(`its ${field} is above 2^53-1`);
    return value;
  }

  flag(field: string): boolean {
    const value = this.u8(field);
    if (value > 1) this.fail(`its ${field} is ${value}, neither 0 nor 1`);
    return value === 1;
  }

  text(field: string): string {
    const length = this.u8(field);
    const offset = this.#advance(length, field);
    return this.#bytes.toString("utf8", offset, offset + length);
  }

  /**
   * Returns `length` bytes that the caller may keep. They are copied if the frame is part of a
   * larger buffer, so that they do not retain that buffer.
   */
  ownedBytes(length: number, field: string): Uint8Array {
    const offset = this.#advance(length, field);
    const { buffer, byteOffset } = this.#bytes;
    if (this.#spansWholeBuffer) return new Uint8Array(buffer, byteOffset + offset, length);
    const copy = new Uint8Array(length);
    copy.set(this.#bytes.subarray(offset, offset + length));
    return copy;
  }

  /**
   * Returns `length` bytes without copying. Use them immediately, because they may be part of a
   * larger buffer.
   */
  view(length: number, field: string): Uint8Array {
    const offset = this.#advance(length, field);
    return this.#bytes.subarray(offset, offset + length);
  }

  /**
   * Limits reading to the next `length` bytes until `leaveSection` is called. `leaveSection` skips
   * unread bytes, such as the fields of a newer version.
   */
  enterSection(length: number, field: string): number {
    if (length > this.remaining)
      this.fail(`its ${field} says ${length} bytes, ${this.remaining} are left`);
    const outerEnd = this.#end;
    this.#end = this.#offset + length;
    return outerEnd;
  }

  leaveSection(outerEnd: number): void {
    this.#offset = this.#end;
    this.#end = outerEnd;
  }

  #advance(length: number, field: string): number {
    const offset = this.#offset;
    if (length > this.#end - offset) this.fail(`its ${field} is missing or cut off`);
    this.#offset = offset + length;
    return offset;
  }
}

/** Writes a safe integer at `offset` and returns the offset after it. */
export function writeU53(to: Buffer, value: number, offset: number): number {
  to.writeUInt32BE(Math.floor(value / highWord), offset);
  return to.writeUInt32BE(value >>> 0, offset + 4);
}

/** Reads the integer at `offset`. A value above 2^53 is rounded, but stays above the safe range. */
export function readU53(from: Buffer, offset: number): number {
  return from.readUInt32BE(offset) * highWord + from.readUInt32BE(offset + 4);
}
