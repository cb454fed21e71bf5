/** Docker-style flags: value types, parsing and validation errors. */
import { failure } from "../lib/errors.ts";
import { goDurationNs, parseByteSize } from "../specs/values.ts";

/** The type of a flag's value. As in pflag, the type name appears in the help. */
export type FlagKind =
  | "bool"
  | "string"
  | "int"
  | "uint"
  | "float"
  | "decimal"
  | "duration"
  | "bytes"
  | "list"
  | "filter"
  | "map";

export interface FlagSpec {
  /** The long name, without leading dashes. */
  readonly name: string;
  readonly short?: string;
  readonly kind: FlagKind;
  /** The value placeholder to show in the help instead of the type name. */
  readonly shown?: string;
  readonly help: string;
  /** The default value to show in the help. */
  readonly default?: string;
}

/** Validates a flag value, and throws pflag's error message if it is invalid. */
export function checkFlagValue(flag: FlagSpec, value: string): void {
  const reason = validateValue(flag.kind, value);
  if (reason === null) return;
  const flagName = flag.short === undefined ? `--${flag.name}` : `-${flag.short}, --${flag.name}`;
  throw failure(
    "invalid",
    `invalid argument ${JSON.stringify(value)} for "${flagName}" flag: ${reason}`,
  );
}

/** The flag values of one command invocation. */
export class Flags {
  readonly #values: Readonly<Record<string, unknown>>;
  /** `values` is keyed by flag name and omits flags that were not set. */
  constructor(values: Readonly<Record<string, unknown>>) {
    this.#values = values;
  }
  has(name: string): boolean {
    return this.#values[name] !== undefined;
  }
  isEnabled(name: string): boolean {
    return this.#values[name] === true;
  }
  /** Returns the flag's last value, or null if the flag is not set. */
  text(name: string): string | null {
    const value = this.#values[name];
    if (typeof value === "string") return value;
    return Array.isArray(value) ? String(value.at(-1)) : null;
  }
  /** Returns all values of the flag, in order. */
  list(name: string): readonly string[] {
    const value = this.#values[name];
    return Array.isArray(value) ? value.map(String) : [];
  }
  /** Returns the value of an int, uint or float flag, or null if the flag is not set. */
  number(name: string): number | null {
    const text = this.text(name);
    return text === null ? null : Number(text);
  }
  /** Returns a duration in nanoseconds, or null if the flag is not set. */
  durationNs(name: string): number | null {
    const text = this.text(name);
    return text === null ? null : goDurationNs(text);
  }
  /** Returns a size such as `512m` in bytes, or null if the flag is not set. */
  bytes(name: string): number | null {
    const text = this.text(name);
    return text === null ? null : parseByteSize(text);
  }
}

function validateValue(kind: FlagKind, value: string): string | null {
  switch (kind) {
    case "int":
      return /^[+-]?\d+$/.test(value)
        ? null
        : `strconv.ParseInt: parsing ${JSON.stringify(value)}: invalid syntax`;
    case "uint":
      return /^\d+$/.test(value)
        ? null
        : `strconv.ParseUint: parsing ${JSON.stringify(value)}: invalid syntax`;
    case "float":
      return /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i.test(value)
        ? null
        : `strconv.ParseFloat: parsing ${JSON.stringify(value)}: invalid syntax`;
    case "decimal":
      return /^[+-]?(\d+\.?\d*|\.\d+)$/.test(value)
        ? null
        : `failed to parse ${value} as a rational number`;
    case "duration":
      return goDurationNs(value) === null
        ? `time: invalid duration ${JSON.stringify(value)}`
        : null;
    case "bytes":
      return parseByteSize(value) === null ? `invalid size: '${value}'` : null;
    case "filter":
      return value.includes("=") ? null : "bad format of filter (expected name=value)";
    case "map":
      return value.includes("=") ? null : `${value} must be formatted as key=value`;
    case "bool":
    case "string":
    case "list":
      return null;
    default:
      return kind satisfies never;
  }
}
