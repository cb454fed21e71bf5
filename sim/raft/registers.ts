/**
 * The replicated state of a simulated cluster: four registers and the client sessions. It is small
 * enough to hash after every entry.
 */
import { assert } from "../../src/lib/assert.ts";

export const REGISTERS = 4;
/** The size of an encoded command in bytes, excluding padding. */
const COMMAND_BYTES = 20;

export type Verb = "write" | "cas" | "read";
/** A client's command. Registers hold 0 until they are written. */
export interface Command {
  readonly client: number;
  /**
   * Increases with each command of a client. A command has no effect unless its sequence exceeds
   * that of the last applied one.
   */
  readonly sequence: number;
  readonly verb: Verb;
  readonly register: number;
  readonly value: number;
  /** The expected value, for a compare-and-swap. */
  readonly from: number;
}
/** The effect of a command. */
export interface Outcome {
  /** False if the command is a duplicate or was superseded by a later one. */
  readonly isNew: boolean;
  /** 1 for a write or a successful compare-and-swap, and 0 for a failed one. */
  readonly result: number;
}

const verbs: readonly Verb[] = ["write", "cas", "read"];

export function encodeCommand(command: Command, padding: number): Uint8Array {
  const bytes = new Uint8Array(COMMAND_BYTES + padding);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, command.client);
  view.setUint32(4, command.sequence);
  view.setUint8(8, verbs.indexOf(command.verb));
  view.setUint8(9, command.register);
  view.setUint32(10, command.value);
  view.setUint32(14, command.from);
  for (let offset = COMMAND_BYTES; offset < bytes.length; offset += 1)
    bytes[offset] = (command.value + offset) & 255;
  return bytes;
}

export function decodeCommand(bytes: Uint8Array): Command {
  assert(bytes.length >= COMMAND_BYTES, "an entry holds a whole command");
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return {
    client: view.getUint32(0),
    sequence: view.getUint32(4),
    verb: verbs[view.getUint8(8)] ?? "read",
    register: view.getUint8(9),
    value: view.getUint32(10),
    from: view.getUint32(14),
  };
}

interface Session {
  sequence: number;
  result: number;
}

/**
 * The replicated state machine. Instances with the same history have the same hash, which is
 * updated in constant time.
 */
export class Registers {
  readonly #values: Uint32Array = new Uint32Array(REGISTERS);
  readonly #sessions: Map<number, Session> = new Map();
  /**
   * The sum of the hashes of all registers and sessions, so that a change needs only two additions.
   */
  #hash = 0;

  get hash(): number {
    return this.#hash;
  }

  value(register: number): number {
    return this.#values[register] ?? 0;
  }

  /**
   * Returns the result of the client's last applied command if it has this sequence number, and
   * otherwise null.
   */
  getResult(client: number, sequence: number): number | null {
    const session = this.#sessions.get(client);
    return session !== undefined && session.sequence === sequence ? session.result : null;
  }

  getSequence(client: number): number {
    return this.#sessions.get(client)?.sequence ?? 0;
  }

  apply(command: Command): Outcome {
    const session = this.#sessions.get(command.client);
    if (session !== undefined && command.sequence <= session.sequence) {
      return { isNew: false, result: session.sequence === command.sequence ? session.result : 0 };
    }
    let result = 1;
    if (command.verb === "write") this.#set(command.register, command.value);
    else if (this.value(command.register) === command.from)
      this.#set(command.register, command.value);
    else result = 0;
    this.#recordSession(command.client, command.sequence, result);
    return { isNew: true, result };
  }

  save(): Uint8Array {
    const bytes = new Uint8Array(REGISTERS * 4 + this.#sessions.size * 12);
    const view = new DataView(bytes.buffer);
    for (let offset = 0; offset < REGISTERS; offset += 1)
      view.setUint32(offset * 4, this.value(offset));
    let at = REGISTERS * 4;
    for (const [client, { sequence, result }] of this.#sessions) {
      view.setUint32(at, client);
      view.setUint32(at + 4, sequence);
      view.setUint32(at + 8, result);
      at += 12;
    }
    return bytes;
  }

  /** Replaces the state with a snapshot. An empty snapshot represents a new cluster. */
  load(bytes: Uint8Array): void {
    this.#values.fill(0);
    this.#sessions.clear();
    this.#hash = 0;
    if (bytes.length === 0) return;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    for (let offset = 0; offset < REGISTERS; offset += 1)
      this.#set(offset, view.getUint32(offset * 4));
    for (let offset = REGISTERS * 4; offset < bytes.length; offset += 12) {
      this.#recordSession(
        view.getUint32(offset),
        view.getUint32(offset + 4),
        view.getUint32(offset + 8),
      );
    }
  }

  /** Writes to out-of-range registers are accepted and discarded. */
  #set(register: number, value: number): void {
    if (register >= REGISTERS) return;
    const hashKey = register + 1;
    this.#hash =
      (this.#hash -
        hashTriple(hashKey, this.value(register), 0) +
        hashTriple(hashKey, value, 0)) >>>
      0;
    this.#values[register] = value;
  }

  #recordSession(client: number, sequence: number, result: number): void {
    const session = this.#sessions.get(client);
    const hashKey = 1000 + client;
    if (session === undefined) this.#sessions.set(client, { sequence, result });
    else {
      this.#hash = (this.#hash - hashTriple(hashKey, session.sequence, session.result)) >>> 0;
      session.sequence = sequence;
      session.result = result;
    }
    this.#hash = (this.#hash + hashTriple(hashKey, sequence, result)) >>> 0;
  }
}

/**
 * Hashes three numbers to 32 bits. Returns 0 if `b` and `c` are 0, so that empty registers do not
 * affect the sum.
 */
export function hashTriple(a: number, b: number, c: number): number {
  if (b === 0 && c === 0) return 0;
  let h = Math.imul(a, 0x9e3779b1) ^ Math.imul(b + 0x7f4a7c15, 0x85ebca6b);
  h = Math.imul(h ^ (h >>> 15) ^ c, 0xc2b2ae35);
  h ^= h >>> 13;
  return Math.imul(h, 0x27d4eb2f) >>> 0;
}
