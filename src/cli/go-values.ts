/**
 * Parses the scalar values of flags as the Docker CLI does. Each function throws `invalid` with the
 * message of Go's parser.
 */
import { failure } from "../lib/errors.ts";
import { goDurationNs, parseByteSize } from "../specs/values.ts";

const floatPattern = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i;

export interface IntegerFormat {
  readonly isSigned: boolean;
  readonly bits: number;
  /** With base 0, the prefix selects the base: `0x`, `0b`, and `0o` or `0` for octal. */
  readonly base: 0 | 8 | 10;
}

/** Parses an integer like Go's `strconv.ParseInt` and `strconv.ParseUint`. */
export function parseInteger(text: string, { isSigned, bits, base }: IntegerFormat): bigint {
  const parser = isSigned ? "ParseInt" : "ParseUint";
  const magnitude = parseMagnitude(isSigned ? text.replace(/^[+-]/, "") : text, base);
  if (magnitude === null) throw strconvError(parser, text, "invalid syntax");
  const value = text.startsWith("-") ? -magnitude : magnitude;
  const truncated = isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
  if (truncated !== value) throw strconvError(parser, text, "value out of range");
  return value;
}

export function parseFloat32(text: string): number {
  if (!floatPattern.test(text)) throw strconvError("ParseFloat", text, "invalid syntax");
  const value = Math.fround(Number(text));
  if (!Number.isFinite(value)) throw strconvError("ParseFloat", text, "value out of range");
  // Like Go, use the shortest decimal that identifies the 32-bit value.
  for (let digits = 1; ; digits += 1) {
    const shortest = Number(value.toPrecision(digits));
    if (Math.fround(shortest) === value) return shortest;
  }
}

/** Returns the value of a boolean such as `true`, `T` or `0`, or null if the text is not one. */
export function parseBoolean(text: string): boolean | null {
  if (/^(1|t|T|true|True|TRUE)$/.test(text)) return true;
  return /^(0|f|F|false|False|FALSE)$/.test(text) ? false : null;
}

/** Parses a number of CPUs, such as `0.5`, `5e-1` or `1/2`, into nano-CPUs. */
export function parseNanoCpus(text: string): bigint {
  const fraction = /^([+-]?\d+)\/(0*[1-9]\d*)$/.exec(text);
  const decimal = /^([+-]?)(?=\.?\d)(\d*)\.?(\d*)(?:e([+-]?\d{1,3}))?$/i.exec(text);
  let [numerator, denominator] = [1_000_000_000n, 1n];
  if (fraction !== null) {
    numerator *= BigInt(fraction[1] ?? "");
    denominator = BigInt(fraction[2] ?? "");
  } else if (decimal !== null) {
    const [, sign, whole, decimals = "", exponentText = "0"] = decimal;
    const exponent = BigInt(Number(exponentText) - decimals.length);
    numerator *= BigInt(`${sign}${whole}${decimals}`) * (exponent > 0n ? 10n ** exponent : 1n);
    if (exponent < 0n) denominator = 10n ** -exponent;
  } else throw failure("invalid", `failed to parse ${text} as a rational number`);
  if (numerator % denominator !== 0n) throw failure("invalid", "value is too precise");
  return numerator / denominator;
}

/** Parses a duration such as `1h30m` into nanoseconds. */
export function parseDuration(text: string): number {
  const ns = goDurationNs(text);
  if (ns !== null) return ns;
  const quoted = JSON.stringify(text);
  const terms = text.replace(/^[+-]/, "").matchAll(/(\d+\.?\d*|\.\d+)([^\d.]*)/gy);
  for (const [, , unit = ""] of terms) {
    if (unit === "") throw failure("invalid", `time: missing unit in duration ${quoted}`);
    if (goDurationNs(`1${unit}`) === null) {
      throw failure("invalid", `time: unknown unit ${JSON.stringify(unit)} in duration ${quoted}`);
    }
  }
  throw failure("invalid", `time: invalid duration ${quoted}`);
}

/** Parses a size such as `512m` into bytes. */
export function parseSize(text: string): number {
  const bytes = parseByteSize(text);
  if (bytes !== null) return bytes;
  const [, number, suffix = ""] = /^(.*[\d. ])([^\d. ]*)$/.exec(text) ?? [];
  const amount = number?.replace(/ $/, "");
  if (amount === undefined || (floatPattern.test(amount) && Number(amount) < 0)) {
    throw failure("invalid", `invalid size: '${text}'`);
  }
  if (!floatPattern.test(amount)) throw strconvError("ParseFloat", amount, "invalid syntax");
  throw failure(
    "invalid",
    `invalid suffix: '${suffix.length > 3 ? suffix : suffix.toLowerCase()}'`,
  );
}

/** Splits a line of comma-separated values. A field in double quotes may contain commas. */
export function splitCsv(line: string): string[] {
  if (line === "") throw failure("invalid", "EOF");
  const parseError = (index: number, problem: string): Error =>
    failure("invalid", `parse error on line 1, column ${index + 1}: ${problem}`);
  const fields: string[] = [];
  const pattern = /"((?:[^"]|"")*)("?)|[^",]*/y;
  for (let start = 0; start <= line.length; start = pattern.lastIndex + 1) {
    pattern.lastIndex = start;
    const [field = "", quoted, closingQuote] = pattern.exec(line) ?? [];
    const end = start + field.length;
    const isComplete = end === line.length || line[end] === ",";
    if (quoted === undefined) {
      if (!isComplete) throw parseError(end, 'bare " in non-quoted-field');
    } else if (closingQuote === "" || !isComplete) {
      throw parseError(isComplete ? end : end - 1, 'extraneous or missing " in quoted-field');
    }
    fields.push(quoted?.replaceAll('""', '"') ?? field);
  }
  return fields;
}

/** Splits text at the first separator. The second part is null if there is no separator. */
export function cut(text: string, separator: string): [before: string, after: string | null] {
  const index = text.indexOf(separator);
  return index < 0 ? [text, null] : [text.slice(0, index), text.slice(index + separator.length)];
}

function parseMagnitude(digits: string, base: IntegerFormat["base"]): bigint | null {
  if (base === 10) return /^\d+$/.test(digits) ? BigInt(digits) : null;
  if (base === 8) return /^[0-7]+$/.test(digits) ? BigInt(`0o${digits}`) : null;
  const isValid = /^(0x(_?[\da-f])+|0b(_?[01])+|0o(_?[0-7])+|0(_?[0-7])*|[1-9](_?\d)*)$/i;
  if (!isValid.test(digits)) return null;
  return BigInt(digits.replaceAll("_", "").replace(/^0(?=\d)/, "0o"));
}

function strconvError(parser: string, text: string, problem: string): Error {
  return failure("invalid", `strconv.${parser}: parsing ${JSON.stringify(text)}: ${problem}`);
}
