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
  if (text === "0") return 0;
  const terms = text.replace(/^[+-]/, "");
  let total = 0;
  let length = 0;
  for (const [term, number, unit] of terms.matchAll(termPattern)) {
    total += Number(number) * (unitNs[unit ?? ""] ?? 0);
    length += term.length;
  }
  if (length === 0 || length < terms.length) return null;
  return Math.round(text.startsWith("-") ? -total : total);
}
