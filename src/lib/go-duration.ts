/** Parses durations in Go's format. */

const unitNs: Readonly<Record<string, number>> = {
  ns: 1,
  us: 1e3,
  µs: 1e3,
  μs: 1e3,
  ms: 1e6,
  s: 1e9,
  m: 60e9,
  h: 3600e9,
};

const termPattern = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)/gy;

/**
 * Parses a Go duration such as `1h30m` into nanoseconds. Returns null if the text is not a valid
 * duration.
 */
export function goDurationNs(text: string): number | null {
  const terms = text.replace(/^[+-]/, "");
  if (terms === "0") return 0;
  let total = 0;
  let length = 0;
  for (const [term, number = "", unit = ""] of terms.matchAll(termPattern)) {
    const [whole, fraction = ""] = number.split(".");
    const ns = unitNs[unit] ?? 0;
    // Like Go, drop the part of a fraction that is less than a nanosecond.
    const digits = fraction.slice(0, 18);
    total += Number(whole) * ns + Math.trunc(Number(digits) * (ns / 10 ** digits.length));
    length += term.length;
  }
  if (length === 0 || length < terms.length) return null;
  return text.startsWith("-") ? -total : total;
}

/** Like `goDurationNs`, but also accepts days and weeks of 24 and 168 hours, as in `1w2d12h`. */
export function longDurationNs(text: string): number | null {
  const toHours = (_term: string, number: string, unit: string) =>
    `${(Number(number) * (unit === "w" ? 168 : 24)).toFixed(9)}h`;
  return goDurationNs(text.replace(/(?<![\d.])(\d+(?:\.\d*)?|\.\d+)([dw])/g, toHours));
}
