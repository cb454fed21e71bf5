/** Replaces the values of secrets in text, also in a stream that splits them between its chunks. */
import { eachInSteps, type Steps } from "./steps.ts";

const mask = "***";
/** A shorter value occurs in ordinary text, where the masks would reveal it. */
const valueLengthMin = 4;
/** The values in a file of settings are mostly no secrets, so a short one such as `true` stays. */
const settingLengthMin = 8;
/** A longer value is found in pieces. This bounds the work for each character, and the text that waits. */
const pieceLengthMax = 32;
/** The values of `NAME=VALUE`, of YAML's mappings and lists, and of `.netrc`. */
const settings: readonly RegExp[] = [/=(.*)/, /:\s(.*)/, /^-\s(.*)/, /\bpassword\s+(\S+)/];
/** An item of a YAML collection on one line, such as `[a, b]` or `{key: value}`. */
const flowItem = /(?:[^[\]{},:]|:(?!\s))+(:\s)?/g;
/** The anchor, the tag and the dashes of nested lists that precede a value in YAML. */
const yamlPrefix = /^\s*(?:(?:[&!]\S*|-)\s+){1,8}/;
/** A string of JSON. A colon follows the name of a field, and no value. */
const jsonString = /"([^"\\]*(?:\\.[^"\\]*)*)"?(\s?:)?/g;
const tableSize: number = 1 << 22;
const marks = { prefix: 1, piece: 2 } as const;

export class SecretValues {
  readonly #pieces = new Set<string>();
  /** Marks the hashes of the pieces and of their prefixes, so that a search ends at the first mismatch. */
  #table: Uint8Array | null = null;

  *add(secret: Uint8Array): Steps {
    const pieces = splitValues(listValues(new TextDecoder().decode(secret)));
    yield* eachInSteps(pieces, (piece) => this.#addPiece(piece));
  }

  mask(text: string): string {
    return new MaskedStream(this).end(text);
  }

  /**
   * Returns the length of the longest piece at `start`, or 0. Unless the text `isComplete`, returns
   * null if what follows it could complete a piece.
   */
  match(text: string, start: number, isComplete: boolean): number | null {
    const table = this.#table;
    if (table === null) return 0;
    // Bit N is set if the first N + 1 characters have the hash of a piece.
    let candidates = 0;
    for (let length = 0, hash = 0; length < pieceLengthMax; length++) {
      if (start + length === text.length) {
        if (isComplete) break;
        return null;
      }
      hash = extendHash(hash, text.charCodeAt(start + length));
      const found = table[toSlot(hash)] ?? 0;
      if (found & marks.piece) candidates |= 1 << length;
      if (!(found & marks.prefix)) break;
    }
    while (candidates !== 0) {
      const length = 32 - Math.clz32(candidates);
      if (this.#pieces.has(text.slice(start, start + length))) return length;
      candidates ^= 1 << (length - 1);
    }
    return 0;
  }

  #addPiece(piece: string): void {
    if (piece.length < valueLengthMin) return;
    this.#table ??= new Uint8Array(tableSize);
    this.#pieces.add(piece);
    for (let index = 0, hash = 0; index < piece.length; index++) {
      hash = extendHash(hash, piece.charCodeAt(index));
      const slot = toSlot(hash);
      const mark = index === piece.length - 1 ? marks.piece : marks.prefix;
      this.#table[slot] = (this.#table[slot] ?? 0) | mark;
    }
  }
}

export class MaskedStream {
  readonly #values: SecretValues;
  /** The end of the earlier chunks, which may be the beginning of a value. */
  #held = "";
  /** The position in `#held` at which the last mask ends. It is negative if text has followed it. */
  #maskEnd = -1;

  constructor(values: SecretValues) {
    this.#values = values;
  }

  /** Returns the text that can be shown so far. */
  push(chunk: string): string {
    return this.#scan(this.#held + chunk, false);
  }

  /** Returns the rest of the text. The stream can then begin again. */
  end(chunk = ""): string {
    const rest = this.#scan(this.#held + chunk, true);
    this.#maskEnd = -1;
    return rest;
  }

  #scan(text: string, isComplete: boolean): string {
    let [shown, maskEnd, index] = ["", this.#maskEnd, 0];
    for (; index < text.length; index++) {
      const length = this.#values.match(text, index, isComplete);
      if (length === null) break;
      if (length === 0) continue;
      if (index > maskEnd) shown += text.slice(Math.max(maskEnd, 0), index) + mask;
      maskEnd = Math.max(maskEnd, index + length);
    }
    this.#held = text.slice(index);
    this.#maskEnd = maskEnd - index;
    return shown + text.slice(Math.max(maskEnd, 0), index);
  }
}

/** Programs print a secret line by line, without its white space, and as the values of its settings. */
function* listValues(secret: string): Generator<string> {
  let hasLongLine = false;
  for (const [text] of secret.matchAll(/[^\n]+/g)) {
    const line = text.trim();
    hasLongLine ||= line.length >= valueLengthMin;
    yield line;
    for (const value of listSettings(line)) {
      const unquoted = value.trim().replace(/^["']|["']$/g, "");
      if (unquoted.length >= settingLengthMin) yield unquoted;
    }
  }
  if (!hasLongLine) yield secret.trim();
}

function* listSettings(line: string): Generator<string> {
  for (const [, value = "", colon] of line.matchAll(jsonString))
    if (colon === undefined) yield* [value, unescapeString(value)];
  // An item of a YAML collection that spans several lines.
  yield /^[^\s:=]*?(?=\s?[,\]]$)/.exec(line)?.[0] ?? "";
  for (const pattern of settings) {
    const value = pattern.exec(line)?.[1] ?? "";
    const [withoutComment = ""] = value.split(/\s[#;]/, 1);
    yield* [value, withoutComment, withoutComment.replace(yamlPrefix, "").replaceAll("''", "'")];
    if (!/^\s*[[{]/.test(value)) continue;
    for (const [item, colon] of withoutComment.matchAll(flowItem))
      if (colon === undefined) yield item;
  }
}

/** Reads the escapes of JSON, and those of a shell's double quotes. */
function unescapeString(value: string): string {
  return value.replace(/\\(?:u([\da-f]{4})|(["\\/$`]))/gi, (_match, code, character) =>
    code === undefined ? character : String.fromCharCode(Number.parseInt(code, 16)),
  );
}

function* splitValues(values: Iterable<string>): Generator<string> {
  for (const value of values) {
    // The last piece overlaps the one before it, so that it is as distinctive as the others.
    for (let start = 0; start < value.length; start += pieceLengthMax)
      yield value.slice(0, start + pieceLengthMax).slice(-pieceLengthMax);
  }
}

function extendHash(hash: number, code: number): number {
  return Math.imul((hash ^ (hash >>> 15)) + code + 1, 0x9e3779b1);
}

function toSlot(hash: number): number {
  return (hash >>> 10) % tableSize;
}
