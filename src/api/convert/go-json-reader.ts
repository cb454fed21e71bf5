/**
 * Reads a Docker JSON object field by field with Go's semantics: field names are case-insensitive,
 * and null means unset. Unlike Go, it rejects unknown fields that are set.
 */

import { failure, type ShoalError } from "../../lib/errors.ts";
import { requireAtMost } from "../../model/spec-limits.ts";
import { listObjectsMax, mapEntriesMax } from "../limits.ts";

/** The location of a value, for error messages. */
interface JsonLocation {
  /** The operation, such as "service create". */
  readonly operation: string;
  /** The Go type of the request body, such as "ServiceSpec". */
  readonly type: string;
  /** The field path, such as "TaskTemplate.ContainerSpec". Empty at the root. */
  readonly path: string;
}
type NumberKind = "int64" | "uint64" | "float64";

/**
 * A reader for one JSON object. It records which fields were read, and `rejectUnknownFields`
 * rejects the others.
 */
export class GoJsonReader {
  readonly #location: JsonLocation;
  readonly #values: Map<string, { readonly name: string; readonly value: unknown }>;
  readonly #readKeys = new Set<string>();

  /** Throws ShoalError("invalid") when `value` is neither an object nor null. */
  constructor(value: unknown, location: JsonLocation) {
    this.#location = location;
    this.#values = new Map();
    if (value === null || value === undefined) return;
    if (typeof value !== "object" || Array.isArray(value))
      throw typeMismatch(value, location, "object");
    for (const name of Object.keys(value)) {
      const item: unknown = Reflect.get(value, name);
      // A null leaves the field as it is, which matters if the field also occurs in another case.
      if (item !== null) this.#values.set(name.toLowerCase(), { name, value: item });
    }
  }

  /** Creates a reader for a request body. `type` is the body's Go type name, for error messages. */
  static root(value: unknown, operation: string, type: string): GoJsonReader {
    return new GoJsonReader(value, { operation, type, path: "" });
  }

  /** Returns whether the field is present and not null. */
  has(name: string): boolean {
    return this.#consume(name) !== null;
  }

  text(name: string): string {
    const value = this.#consume(name);
    if (value === null) return "";
    if (typeof value !== "string") throw typeMismatch(value, this.#fieldLocation(name), "string");
    return value;
  }

  /** Reads a string. Returns null if it is unset or empty. */
  textOrNull(name: string): string | null {
    const text = this.text(name);
    return text === "" ? null : text;
  }

  flag(name: string): boolean {
    return this.flagOrNull(name) ?? false;
  }

  flagOrNull(name: string): boolean | null {
    const value = this.#consume(name);
    if (value === null) return null;
    if (typeof value !== "boolean") throw typeMismatch(value, this.#fieldLocation(name), "bool");
    return value;
  }

  number(name: string, kind: NumberKind = "int64"): number {
    return this.numberOrNull(name, kind) ?? 0;
  }

  numberOrNull(name: string, kind: NumberKind = "int64"): number | null {
    const value = this.#consume(name);
    if (value === null) return null;
    if (typeof value !== "number") throw typeMismatch(value, this.#fieldLocation(name), kind);
    const fitsKind = kind === "float64" || Number.isInteger(value);
    if (
      !fitsKind ||
      !Number.isFinite(value) ||
      Math.abs(value) >= 2 ** 64 ||
      (kind === "uint64" && value < 0)
    ) {
      throw typeMismatch(value, this.#fieldLocation(name), kind);
    }
    return value;
  }

  strings(name: string): readonly string[] {
    const values = this.#list(name, "string").map((value): unknown => value ?? "");
    for (const value of values) {
      if (typeof value !== "string") throw typeMismatch(value, this.#fieldLocation(name), "string");
    }
    return values as readonly string[];
  }

  /**
   * Reads a string or a list of strings, as the API allows for commands. Returns null if the field
   * is unset.
   */
  stringOrStrings(name: string): readonly string[] | null {
    const value = this.#consume(name);
    if (value === null) return null;
    return typeof value === "string" ? [value] : this.strings(name);
  }

  /** Reads a list of string lists. */
  stringLists(name: string): readonly (readonly string[])[] {
    return this.#list(name, "[]string").map((value) =>
      new GoJsonReader({ [name]: value }, this.#fieldLocation(name)).strings(name),
    );
  }

  numbers(name: string): readonly number[] {
    const values = this.#list(name, "uint").map((value): unknown => value ?? 0);
    for (const value of values) {
      if (!Number.isInteger(value) || Number(value) < 0) {
        throw typeMismatch(value, this.#fieldLocation(name), "uint");
      }
    }
    return values as readonly number[];
  }

  textMap(name: string): Readonly<Record<string, string>> {
    const value = this.#consume(name);
    if (value === null) return {};
    if (typeof value !== "object" || Array.isArray(value)) {
      throw typeMismatch(value, this.#fieldLocation(name), "map[string]string");
    }
    // `Object.values` is several times slower than `Object.keys` on a large object.
    const keys = Object.keys(value);
    requireAtMost(mapEntriesMax, `entries in ${this.#fieldLocation(name).path}`, keys.length);
    const values = keys.map((key): unknown => Reflect.get(value, key));
    for (const item of values) {
      if (item !== null && typeof item !== "string") {
        throw typeMismatch(item, this.#fieldLocation(name), "string");
      }
    }
    if (!values.includes(null)) return value as Readonly<Record<string, string>>;
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, item ?? ""]));
  }

  /** Reads a nested object. Returns null if it is unset. */
  object(name: string): GoJsonReader | null {
    const value = this.#consume(name);
    return value === null ? null : new GoJsonReader(value, this.#fieldLocation(name));
  }

  /**
   * Reads a list of objects with `read`. Only one reader exists at a time, because keeping one for
   * each entry of a long list causes long garbage collection pauses.
   */
  objects<T>(name: string, read: (entry: GoJsonReader) => T): T[] {
    const values = this.#list(name, "struct");
    const location = this.#fieldLocation(name);
    requireAtMost(listObjectsMax, `entries in ${location.path}`, values.length);
    return values.map((value) => read(new GoJsonReader(value, location)));
  }

  /**
   * Reads the entries of a map. Each entry gets its own reader, because map keys are case-sensitive
   * but field names are not.
   */
  entries(name: string): readonly { readonly key: string; readonly entry: GoJsonReader }[] {
    const value = this.#consume(name);
    if (value === null) return [];
    if (typeof value !== "object" || Array.isArray(value)) {
      throw typeMismatch(value, this.#fieldLocation(name), "map[string]struct");
    }
    const location = this.#fieldLocation(name);
    return Object.keys(value).map((key) => {
      const entry = new GoJsonReader(null, location);
      entry.#values.set(key.toLowerCase(), { name: key, value: Reflect.get(value, key) });
      return { key, entry };
    });
  }

  /** Reads the keys of a map that is used as a set. */
  keys(name: string): readonly string[] {
    const value = this.#consume(name);
    if (value === null) return [];
    if (typeof value === "object" && !Array.isArray(value)) return Object.keys(value);
    throw typeMismatch(value, this.#fieldLocation(name), "map[string]struct");
  }

  /** Accepts fields that have no effect, as the API documentation specifies. */
  ignore(...names: readonly string[]): void {
    for (const name of names) this.#consume(name);
  }

  /**
   * Throws if a field for an unsupported feature is set. `feature` is a plural noun, such as
   * "secrets".
   */
  rejectIfSet(name: string, feature: string): void {
    if (!isSet(this.#consume(name))) return;
    throw this.unsupported(`${feature} are not supported yet (${this.#fieldLocation(name).path})`);
  }

  /** Returns the unparsed value of a field, or null if it is absent. */
  raw(name: string): unknown {
    return this.#consume(name);
  }

  /** Creates a "not-implemented" error that is prefixed with the operation. */
  unsupported(reason: string): ShoalError {
    return failure("not-implemented", `${this.#location.operation}: ${reason}`);
  }

  /**
   * Throws if a field was set but not read, so that a misspelled option is not silently accepted.
   */
  rejectUnknownFields(): void {
    for (const [key, { name, value }] of this.#values) {
      if (this.#readKeys.has(key) || !isSet(value)) continue;
      // Docker's fields are capitalized. JavaScript client libraries also send their own options,
      // such as `hijack`.
      if (/^[a-z_]/.test(name)) continue;
      const where = this.#location.path === "" ? "" : ` in ${this.#location.path}`;
      throw failure(
        "invalid",
        `${this.#location.operation}: unknown field "${name}"${where}; this version of shoal does not support it`,
      );
    }
  }

  #consume(name: string): unknown {
    const key = name.toLowerCase();
    this.#readKeys.add(key);
    return this.#values.get(key)?.value ?? null;
  }

  #list(name: string, element: string): readonly unknown[] {
    const value = this.#consume(name);
    if (value === null) return [];
    if (!Array.isArray(value)) throw typeMismatch(value, this.#fieldLocation(name), `[]${element}`);
    return value as readonly unknown[];
  }

  #fieldLocation(name: string): JsonLocation {
    const { path } = this.#location;
    return { ...this.#location, path: path === "" ? name : `${path}.${name}` };
  }
}

/**
 * Returns false for Go's zero values (null, false, 0, "", [] and {}) and for objects that contain
 * only zero values.
 */
export function isSet(value: unknown): boolean {
  if (value === null || value === undefined || value === false || value === 0 || value === "") {
    return false;
  }
  if (Array.isArray(value)) return value.length > 0;
  if (typeof value === "object") return Object.values(value).some(isSet);
  return true;
}

/**
 * Creates a type error with the message of Go's encoding/json, prefixed as in moby's
 * httputils.ReadJSON.
 */
function typeMismatch(value: unknown, location: JsonLocation, expectedType: string): ShoalError {
  const kind = Array.isArray(value) ? "array" : typeof value === "boolean" ? "bool" : typeof value;
  const found =
    typeof value === "number" && /^u?int|^float/.test(expectedType) ? `number ${value}` : kind;
  const target =
    location.path === ""
      ? `Go value of type ${location.type}`
      : `Go struct field ${location.type}.${location.path} of type ${expectedType}`;
  return failure("invalid", `invalid JSON: json: cannot unmarshal ${found} into ${target}`);
}
