/**
 * Resolves and prints plain YAML scalars as the Docker CLI does. Integers are bigints, so that they
 * keep all their digits and can be distinguished from floats.
 */

/** An unquoted date or time. */
export class YamlTimestamp {
  /** Go's format, for example `2024-01-31 00:00:00 +0000 UTC`. */
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
}

export type YamlScalar = string | bigint | number | boolean | null | YamlTimestamp;

const keywordGroups: readonly (readonly [YamlScalar, readonly string[]])[] = [
  [true, ["true", "True", "TRUE"]],
  [false, ["false", "False", "FALSE"]],
  [null, ["", "~", "null", "Null", "NULL"]],
  [Number.NaN, [".nan", ".NaN", ".NAN"]],
  [Number.POSITIVE_INFINITY, [".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"]],
  [Number.NEGATIVE_INFINITY, ["-.inf", "-.Inf", "-.INF"]],
];
const keywords = new Map(
  keywordGroups.flatMap(([value, words]) => words.map((word) => [word, value] as const)),
);
/**
 * The maximum length of text that is parsed as a number. A float has at most 309 digits before the
 * decimal point.
 */
const numberLengthMax = 1024;

/** Returns the value of an unquoted scalar. `yes`, `off` and `12:30` are strings. */
export function resolvePlainScalar(text: string): YamlScalar {
  const keyword = keywords.get(text);
  if (keyword !== undefined) return keyword;
  if (!/^[-+.\d]/.test(text) || text.length > numberLengthMax) return text;
  const digits = text.startsWith(".") ? text : text.replaceAll("_", "");
  return parseTimestamp(text) ?? parseInteger(digits) ?? parseFloat64(digits) ?? text;
}

/** Formats a scalar as Go does. Environment variables and labels receive values in this form. */
export function formatScalar(value: NonNullable<YamlScalar>): string {
  if (value instanceof YamlTimestamp) return value.text;
  if (typeof value !== "number") return String(value);
  if (Object.is(value, -0)) return "-0";
  const [mantissa = "", exponent = "0"] = value.toExponential().split("e");
  const power = Number(exponent);
  if (power >= -4 && power < 6) return String(value);
  return `${mantissa}e${power < 0 ? "-" : "+"}${String(Math.abs(power)).padStart(2, "0")}`;
}

/** Parses a decimal, hexadecimal, octal or binary integer that fits into 64 bits. */
function parseInteger(text: string): bigint | null {
  const match = /^([-+]?)(0x[\da-f]+|0b[01]+|0o[0-7]+|0[0-7]*|[1-9]\d*)$/i.exec(text);
  if (match === null) return null;
  const [, sign, digits = ""] = match;
  const size = BigInt(digits.replace(/^0(?=\d)/, "0o"));
  if (sign === "-") return size <= 2n ** 63n ? -size : null;
  return size < 2n ** (sign === "" ? 64n : 63n) ? size : null;
}

function parseFloat64(text: string): number | null {
  if (!/^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i.test(text)) return null;
  return Number.isFinite(Number(text)) ? Number(text) : null;
}

function parseTimestamp(text: string): YamlTimestamp | null {
  const match =
    /^(\d{4})-(\d\d?)-(\d\d?)(?:([Tt]| +)(\d\d?):(\d\d?):(\d\d?)(?:[.,](\d+))?(Z|[-+]\d\d:\d\d)?)?$/.exec(
      text,
    );
  if (match === null) return null;
  const [, year, month, day, separator = "", hour, minute, second, fraction = "", zone] = match;
  // A time after `T` requires a zone, and a time after a space has none.
  if (/t/i.test(separator) !== (zone !== undefined)) return null;
  const pad = (part = "0") => part.padStart(2, "0");
  const date = `${year}-${pad(month)}-${pad(day)}`;
  const time = `${pad(hour)}:${pad(minute)}:${pad(second)}`;
  if (!new Date(`${date}T${time}Z`).toJSON()?.startsWith(`${date}T${time}`)) return null;
  const decimals = `.${fraction.slice(0, 9)}`.replace(/\.?0*$/, "");
  const offset = zone === undefined || zone === "Z" ? "+0000" : zone.replace(":", "");
  return new YamlTimestamp(
    `${date} ${time}${decimals} ${offset} ${offset === "+0000" ? "UTC" : offset}`,
  );
}

/** The keys of each parsed mapping whose values have Compose's tag `!reset` or `!override`. */
const mergeTags = new WeakMap<object, ReadonlySet<string>>();

export function setMergeTags(mapping: object, keys: ReadonlySet<string>): void {
  mergeTags.set(mapping, keys);
}

/** Returns the keys whose values from earlier files are discarded instead of merged. */
export function getMergeTags(mapping: object): ReadonlySet<string> {
  return mergeTags.get(mapping) ?? new Set();
}
