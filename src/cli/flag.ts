/** Docker-style flags: value types, parsing and validation errors. */
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import { longDurationNs } from "../lib/go-duration.ts";
import { parseByteSize } from "../specs/values.ts";
import {
  parseDuration,
  parseFloat32,
  parseInteger,
  parseNanoCpus,
  parseSize,
} from "./go-values.ts";

/** The type of a flag's value. As in pflag, the type name appears in the help. */
export type FlagKind =
  | "bool"
  | "string"
  | "int"
  | "uint"
  | "float"
  | "decimal"
  | "duration"
  /** A duration that may also be given in days and weeks. */
  | "long-duration"
  | "bytes"
  /** A size, or -1. */
  | "swap-bytes"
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
  /** The command that replaces this flag. The flag keeps working, but the help omits it. */
  readonly replacedBy?: string;
  /** Checks a value that has its own syntax, and throws the reason if it is invalid. */
  readonly check?: (text: string) => unknown;
}

/** Returns the commands or flags that the help, the hints and the completion show. */
export function listCurrent<T extends { readonly name: string; readonly replacedBy?: string }>(
  specs: readonly T[],
): T[] {
  return specs.filter(({ replacedBy }) => replacedBy === undefined);
}

/**
 * Returns the value of a flag, with numbers in decimal notation. Throws pflag's error message if
 * the value is invalid.
 */
export function parseFlagValue(flag: FlagSpec, text: string): string {
  try {
    flag.check?.(text);
    return normalizeValue(flag.kind, text);
  } catch (error) {
    throw new FlagValueError(flag, text, errorMessage(error));
  }
}

/** An invalid flag value, which is a usage error. */
export class FlagValueError extends ShoalError {
  constructor(flag: Pick<FlagSpec, "name" | "short">, text: string, reason: string) {
    super("invalid", invalidValueMessage(flag, text, reason));
  }
}

export function invalidValueMessage(
  flag: Pick<FlagSpec, "name" | "short">,
  text: string,
  reason: string,
): string {
  const flagName = flag.short === undefined ? `--${flag.name}` : `-${flag.short}, --${flag.name}`;
  return `invalid argument ${JSON.stringify(text)} for "${flagName}" flag: ${reason}`;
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
    return text === null ? null : longDurationNs(text);
  }
  /** Returns the value of a decimal flag in nano-CPUs, or null if the flag is not set. */
  nanoCpus(name: string): number | null {
    const text = this.text(name);
    return text === null ? null : Number(parseNanoCpus(text));
  }
  /** Returns a size such as `512m` in bytes, or null if the flag is not set. */
  bytes(name: string): number | null {
    const text = this.text(name);
    return text === null ? null : parseByteSize(text);
  }
}

function normalizeValue(kind: FlagKind, text: string): string {
  switch (kind) {
    case "int":
    case "uint":
      return String(parseInteger(text, { isSigned: kind === "int", bits: 64, base: 0 }));
    case "float":
      return String(parseFloat32(text));
    case "decimal":
      parseNanoCpus(text);
      return text;
    case "long-duration":
      if (longDurationNs(text) !== null) return text;
      throw failure("invalid", "expected a duration such as 90m, 12h, 30d or 2w");
    case "duration":
      parseDuration(text);
      return text;
    case "bytes":
    case "swap-bytes":
      if (kind === "bytes" || text !== "-1") parseSize(text);
      return text;
    case "filter":
      if (text.includes("=")) return text;
      throw failure("invalid", "bad format of filter (expected name=value)");
    case "map":
      if (text.includes("=")) return text;
      throw failure("invalid", `${text} must be formatted as key=value`);
    case "bool":
    case "string":
    case "list":
      return text;
    default:
      return kind satisfies never;
  }
}

export function listSpellings({ name, short }: FlagSpec): readonly string[] {
  return short === undefined ? [`--${name}`] : [`-${short}`, `--${name}`];
}
