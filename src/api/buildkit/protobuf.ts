/**
 * A Protobuf encoder and decoder driven by the schemas in messages.ts. See
 * protobuf.dev/programming-guides/encoding.
 */
import { failure } from "../../lib/errors.ts";
import { messages } from "./messages.ts";

type Messages = typeof messages;
export type MessageName = keyof Messages;

interface Scalars {
  readonly text: string;
  readonly bytes: Uint8Array;
  readonly number: number;
  readonly flag: boolean;
}
type DecodedValue<K> = K extends keyof Scalars
  ? Scalars[K]
  : K extends `${infer Item}[]`
    ? readonly DecodedValue<Item>[]
    : K extends `{${infer Item}}`
      ? Readonly<Record<string, DecodedValue<Item>>>
      : K extends MessageName
        ? Decoded<K>
        : never;
/**
 * A decoded message. Missing fields have their zero value, and missing nested messages are null.
 */
export type Decoded<M extends MessageName> = {
  readonly [Name in keyof Messages[M]]: Messages[M][Name] extends readonly [number, infer K]
    ? DecodedValue<K> | (K extends MessageName ? null : never)
    : never;
};
type EncodableValue<K> = K extends keyof Scalars
  ? Scalars[K]
  : K extends `${infer Item}[]`
    ? readonly EncodableValue<Item>[]
    : K extends `{${infer Item}}`
      ? Readonly<Record<string, EncodableValue<Item>>>
      : K extends MessageName
        ? Encodable<K>
        : never;
/** A message to encode. All fields are optional. */
export type Encodable<M extends MessageName> = {
  readonly [Name in keyof Messages[M]]?: Messages[M][Name] extends readonly [number, infer K]
    ? EncodableValue<K> | (K extends MessageName ? null : never)
    : never;
};

/** Maps each field name to its number and type. */
type Fields = Readonly<Record<string, readonly [number, string]>>;
const schemas: Readonly<Record<string, Fields | undefined>> = messages;
type Value = string | Uint8Array | number | boolean | null | readonly Value[] | Values;
interface Values {
  readonly [name: string]: Value;
}
const wireTypes = { varint: 0, eight: 1, length: 2, four: 5 } as const;
/** The maximum nesting depth of messages. */
const depthMax = 32;
const numberMax = 0x7fffffff;

/**
 * Decodes a message and skips unknown fields. Throws ShoalError("invalid") if the data is
 * malformed.
 */
export function decode<M extends MessageName>(message: M, bytes: Uint8Array): Decoded<M> {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return decodeFields(messages[message], buffer, 0) as Decoded<M>;
}

function decodeFields(fields: Fields, bytes: Buffer, depth: number): Values {
  if (depth > depthMax) throw decodeError("messages are nested too deeply");
  const values: Record<string, Value> = {};
  const byNumber = new Map<number, readonly [string, string]>();
  for (const [name, [number, kind]] of Object.entries(fields)) {
    byNumber.set(number, [name, kind]);
    values[name] = zeroValue(kind);
  }
  const reader = new Reader(bytes);
  while (!reader.atEnd) {
    const tag = reader.number();
    const raw = reader.field(tag & 7);
    const [name, kind] = byNumber.get(Math.floor(tag / 8)) ?? [];
    if (name === undefined || kind === undefined) continue;
    const { item, form: cardinality } = parseFieldType(kind);
    if (cardinality === "one") values[name] = decodeValue(item, raw, depth);
    else if (cardinality === "list") (values[name] as Value[]).push(decodeValue(item, raw, depth));
    else {
      if (typeof raw === "bigint") throw decodeError("a map entry is not a key-value pair");
      const { key, value } = decodeFields(mapEntryFields(item), raw, depth + 1);
      // Plain assignment would mishandle keys such as `__proto__`.
      Object.defineProperty(values[name], String(key), { value, enumerable: true });
    }
  }
  return values;
}

function parseFieldType(kind: string): {
  readonly form: "one" | "list" | "map";
  readonly item: string;
} {
  if (kind.endsWith("[]")) return { form: "list", item: kind.slice(0, -2) };
  if (kind.startsWith("{")) return { form: "map", item: kind.slice(1, -1) };
  return { form: "one", item: kind };
}

function mapEntryFields(item: string): Fields {
  return { key: [1, "text"], value: [2, item] };
}

function zeroValue(kind: string): Value {
  const { form: cardinality } = parseFieldType(kind);
  if (cardinality !== "one") return cardinality === "list" ? [] : {};
  if (kind === "text") return "";
  if (kind === "bytes") return Buffer.alloc(0);
  if (kind === "number") return 0;
  return kind === "flag" ? false : null;
}

function decodeValue(kind: string, raw: bigint | Buffer, depth: number): Value {
  if (typeof raw === "bigint") {
    if (kind === "number") return Number(BigInt.asIntN(64, raw));
    if (kind === "flag") return raw !== 0n;
  } else {
    if (kind === "text") return raw.toString("utf8");
    if (kind === "bytes") return raw;
    const fields = schemas[kind];
    if (fields !== undefined) return decodeFields(fields, raw, depth + 1);
  }
  throw decodeError("a field has an unexpected type");
}

class Reader {
  readonly #bytes: Buffer;
  #offset = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get atEnd(): boolean {
    return this.#offset >= this.#bytes.byteLength;
  }

  number(): number {
    const value = this.#varint();
    if (value > numberMax) throw decodeError("a length is too large");
    return Number(value);
  }

  field(type: number): bigint | Buffer {
    if (type === wireTypes.varint) return this.#varint();
    if (type === wireTypes.length) return this.#readBytes(this.number());
    if (type === wireTypes.eight) return this.#readBytes(8);
    if (type === wireTypes.four) return this.#readBytes(4);
    throw decodeError(`unsupported wire type ${type}`);
  }

  #readBytes(length: number): Buffer {
    const from = this.#offset;
    this.#offset += length;
    if (this.#offset > this.#bytes.byteLength) throw decodeError("truncated field");
    return this.#bytes.subarray(from, this.#offset);
  }

  #varint(): bigint {
    let value = 0n;
    for (let shift = 0n; shift < 70n; shift += 7n) {
      const byte = this.#bytes[this.#offset++];
      if (byte === undefined) throw decodeError("truncated varint");
      value |= BigInt(byte & 127) << shift;
      if (byte < 128) return value;
    }
    throw decodeError("a varint is too long");
  }
}

function decodeError(reason: string): Error {
  return failure("invalid", `decoding a message from a build client: ${reason}`);
}

/** Encodes a message. */
export function encode<M extends MessageName>(message: M, value: Encodable<M>): Buffer {
  return Buffer.concat(encodeFields(messages[message], value as Values));
}

function encodeFields(fields: Fields, values: Values): readonly Uint8Array[] {
  const parts: Uint8Array[] = [];
  for (const [name, [number, kind]] of Object.entries(fields)) {
    const value = values[name];
    // Empty fields need not be sent.
    if (!value) continue;
    const { item, form: cardinality } = parseFieldType(kind);
    if (cardinality === "one") parts.push(...encodeField(number, item, value));
    else if (cardinality === "list") {
      for (const element of value as readonly Value[])
        parts.push(...encodeField(number, item, element));
    } else {
      for (const [key, element] of Object.entries(value as Values)) {
        parts.push(
          ...encodeLengthDelimited(
            number,
            encodeFields(mapEntryFields(item), { key, value: element }),
          ),
        );
      }
    }
  }
  return parts;
}

function encodeField(number: number, kind: string, value: Value): readonly Uint8Array[] {
  if (kind === "number" || kind === "flag") {
    return [varint(number * 8 + wireTypes.varint), varint(Number(value))];
  }
  if (kind === "text") return encodeLengthDelimited(number, [Buffer.from(value as string)]);
  if (kind === "bytes") return encodeLengthDelimited(number, [value as Uint8Array]);
  return encodeLengthDelimited(number, encodeFields(schemas[kind] ?? {}, value as Values));
}

/** Encodes a length-delimited field. */
function encodeLengthDelimited(
  number: number,
  parts: readonly Uint8Array[],
): readonly Uint8Array[] {
  const length = parts.reduce((sum, part) => sum + part.byteLength, 0);
  return [varint(number * 8 + wireTypes.length), varint(length), ...parts];
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let remaining = BigInt.asUintN(64, BigInt(Math.trunc(value)));
  while (remaining > 127n) {
    bytes.push(Number(remaining & 127n) | 128);
    remaining >>= 7n;
  }
  bytes.push(Number(remaining));
  return Buffer.from(bytes);
}
