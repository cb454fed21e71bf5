/** The types and constructors with which the schemas of stack files are written. */

export type ValueKind = "string" | "number" | "integer" | "boolean" | "null" | "mapping" | "list";

/** The schema for one value in the file. */
export interface Schema {
  readonly kinds: readonly ValueKind[];
  /** The minor version that introduced the key. */
  readonly since?: number;
  /** Whether a string that results from interpolation is converted to the first kind. */
  readonly castsInterpolated?: true;
  /** Whether the value is converted to a string, regardless of its type. */
  readonly isStringified?: true;
  readonly unsigned?: true;
  readonly duration?: true;
  readonly allowedValues?: readonly string[];
  readonly items?: Schema;
  readonly unique?: true;
  /** The first minor version in which a list item may be a mapping. */
  readonly mappingSince?: number;
  readonly keys?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  /** The schema for the values of a mapping with user-defined keys. The keys must match `names`. */
  readonly values?: Schema;
  readonly names?: RegExp;
  /**
   * How unknown keys are treated. By default they are rejected. `extensions` permits `x-` keys,
   * `ignored` reports unknown keys as ignored, and `free` permits any key.
   */
  readonly others?: "extensions" | "ignored" | "free";
  /** The advice with which the key is refused, whatever its value is. */
  readonly refusal?: string;
  /** Replaces an invalid value while other problems are searched for, so that it causes no false ones. */
  readonly placeholder?: unknown;
  /** The search for other problems ends if the value is invalid. */
  readonly isEssential?: true;
}

export const string: Schema = { kinds: ["string"] };
export const boolean: Schema = { kinds: ["boolean"] };
export const castableBoolean: Schema = { ...boolean, castsInterpolated: true };
export const integer: Schema = { kinds: ["integer"], castsInterpolated: true };
export const unsignedInteger: Schema = { ...integer, unsigned: true };
export const duration: Schema = { ...string, duration: true };

export const since = (minor: number, schema: Schema): Schema => ({ ...schema, since: minor });
export const list = (items: Schema): Schema => ({ kinds: ["list"], items });
export const uniqueList = (items: Schema): Schema => ({ ...list(items), unique: true });
export const record = (keys: Record<string, Schema>, overrides: Partial<Schema> = {}): Schema => ({
  kinds: ["mapping"],
  keys,
  ...overrides,
});
export const map = (values: Schema, keyPattern: RegExp = /./s): Schema => ({
  kinds: ["mapping"],
  values,
  names: keyPattern,
});
export const mapByName = (values: Schema): Schema => map(values, /^[a-zA-Z0-9._-]+$/);
export const either = (first: Schema, second: Schema): Schema => ({
  ...first,
  ...second,
  kinds: [...first.kinds, ...second.kinds],
});
export const nullable = (schema: Schema): Schema => either(schema, { kinds: ["null"] });

export const essential = (schema: Schema): Schema => ({ ...schema, isEssential: true });
export const refused = (refusal: string): Schema => ({ kinds: [], refusal });

export const stringified: Schema = { kinds: ["string", "number"], isStringified: true };
export const strings: Schema = uniqueList(string);
export const stringOrList: Schema = either(string, strings);
export const command: Schema = either(string, list(string));
export const listOrMap: Schema = either(map(nullable(stringified)), strings);
