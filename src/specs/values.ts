/**
 * Parses values in the formats that Go and Docker use: durations, sizes, timestamps and key=value
 * pairs.
 */

import { failure } from "../lib/errors.ts";
import { formatGoDuration } from "../lib/format-duration.ts";
import { goDurationNs, longDurationNs } from "../lib/go-duration.ts";

export { formatGoDuration, goDurationNs };

/**
 * Parses a size such as `64m` or `1.5GiB` into bytes, in powers of 1024 like Docker's
 * units.RAMInBytes. Returns null if it is malformed.
 */
export function parseByteSize(text: string): number | null {
  const match = /^\+?((?:\d+\.?\d*|\.\d+)(?:e[+-]?\d{1,2})?) ?([kmgtp]?)(?:i?b)?$/i.exec(text);
  if (match === null) return null;
  const power = "kmgtp".indexOf((match[2] ?? "").toLowerCase()) + 1;
  return Math.trunc(Number(match[1]) * 1024 ** (match[2] === "" ? 0 : power));
}

/**
 * Converts a decimal CPU count to nano-CPUs. Like Docker, it throws `invalid` for more than nine
 * decimal places.
 */
export function nanoCpus(text: string): number {
  const [whole = "", fraction = ""] = text.replace(/^[+]/, "").split(".");
  if (fraction.replace(/0+$/, "").length > 9) {
    throw failure("invalid", "value is too precise");
  }
  const sign = whole.startsWith("-") ? -1 : 1;
  const nano = Math.abs(Number(whole || "0")) * 1e9 + Number(fraction.padEnd(9, "0").slice(0, 9));
  return sign * nano;
}

/**
 * Converts `KEY=VALUE` entries to a map. A bare `KEY` has an empty value, and later entries
 * override earlier ones.
 */
export function parseKeyValuePairs(entries: readonly string[]): Record<string, string> {
  const map: Record<string, string> = {};
  for (const entry of entries) {
    const index = entry.indexOf("=");
    if (index < 0) map[entry] = "";
    else map[entry.slice(0, index)] = entry.slice(index + 1);
  }
  return map;
}

/**
 * Converts `--filter KEY=VALUE` entries to the `filters` parameter, or null if there are none.
 * Throws `invalid` for an entry without `=`.
 */
export function parseFilterFlags(
  entries: readonly string[],
): Record<string, Record<string, true>> | null {
  if (entries.length === 0) return null;
  const map: Record<string, Record<string, true>> = {};
  for (const entry of entries) {
    const index = entry.indexOf("=");
    if (index < 0) throw failure("invalid", "bad format of filter (expected name=value)");
    const key = entry.slice(0, index).trim().toLowerCase();
    const values = map[key] ?? {};
    values[entry.slice(index + 1).trim()] = true;
    map[key] = values;
  }
  return map;
}

/**
 * Converts a `--since` or `--until` value (a Go duration before now, a date, or Unix seconds) to
 * `SECONDS.NANOS`. Throws `invalid`.
 */
export function parseTimestamp(text: string, nowMs: number): string {
  const durationNs = longDurationNs(text);
  if (durationNs !== null && text !== "0") return formatSeconds(nowMs - durationNs / 1e6);
  if (/^\d+(\.\d{1,9})?$/.test(text)) return text;
  const match = /^\d{4}-\d\d-\d\d([T ]\d\d(:\d\d(:\d\d(\.\d{1,9})?)?)?)?(Z|[+-]\d\d:\d\d)?$/.exec(
    text,
  );
  if (match === null) {
    throw failure("invalid", `failed to parse value as time or duration: ${JSON.stringify(text)}`);
  }
  const [date = "", timeOfDay = ""] = text.replace(/(Z|[+-]\d\d:\d\d)$/, "").split(/[T ]/);
  const zone = match[5] ?? "";
  const timeFields = timeOfDay.split(":").concat("00", "00").slice(0, 3);
  if (timeFields[0] === "") timeFields[0] = "00";
  const parsed = Date.parse(`${date}T${timeFields.join(":")}${zone}`);
  if (Number.isNaN(parsed)) {
    throw failure("invalid", `failed to parse value as time or duration: ${JSON.stringify(text)}`);
  }
  // A Date has only milliseconds.
  return `${Math.floor(parsed / 1000)}.${(match[4] ?? "").slice(1).padEnd(9, "0")}`;
}

function formatSeconds(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  const nanos = Math.round((ms - seconds * 1000) * 1e6);
  return `${seconds}.${String(nanos).padStart(9, "0")}`;
}

/**
 * Splits a command line as the Docker CLI does. Unlike in a shell, a backslash within double quotes
 * escapes any character. A word that begins with `#` starts a comment. Throws `invalid`.
 */
export function splitShellWords(line: string): string[] {
  const syntaxError = (problem: string) =>
    failure("invalid", `${JSON.stringify(line)}: ${problem}`);
  const words: string[] = [];
  let word: string | null = null;
  let quote = "";
  for (let index = 0; index < line.length; index += 1) {
    const char = line[index] ?? "";
    if (char === "\\" && quote !== "'") {
      index += 1;
      if (index === line.length) throw syntaxError("EOF found after escape character");
      word = (word ?? "") + line[index];
    } else if (quote !== "") {
      if (char === quote) quote = "";
      else word = (word ?? "") + char;
    } else if (char === "'" || char === '"') {
      quote = char;
      word ??= "";
    } else if (char === "#" && word === null) {
      index = line.indexOf("\n", index);
      if (index < 0) break;
    } else if (" \t\r\n".includes(char)) {
      if (word !== null) words.push(word);
      word = null;
    } else word = (word ?? "") + char;
  }
  if (quote !== "") throw syntaxError("EOF found when expecting closing quote");
  if (word !== null) words.push(word);
  return words;
}
