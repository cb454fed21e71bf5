/** Formats sizes and durations like Docker's go-units package. */

/** Formats a duration, for example as "About a minute", "2 hours" or "5 days". */
export function humanDuration(ms: number): string {
  const seconds = Math.trunc(ms / 1000);
  if (seconds < 1) return "Less than a second";
  if (seconds === 1) return "1 second";
  if (seconds < 60) return `${seconds} seconds`;
  const minutes = Math.trunc(ms / 60_000);
  if (minutes === 1) return "About a minute";
  if (minutes < 60) return `${minutes} minutes`;
  const hours = Math.trunc(ms / 3_600_000 + 0.5);
  if (hours === 1) return "About an hour";
  if (hours < 48) return `${hours} hours`;
  if (hours < 24 * 7 * 2) return `${Math.trunc(hours / 24)} days`;
  if (hours < 24 * 30 * 2) return `${Math.trunc(hours / 24 / 7)} weeks`;
  if (hours < 24 * 365 * 2) return `${Math.trunc(hours / 24 / 30)} months`;
  return `${Math.trunc(ms / 3_600_000 / 24 / 365)} years`;
}

/** Formats an RFC 3339 time or Unix seconds as a relative time, such as "2 minutes ago". */
export function timeAgo(time: string | number, nowMs: number): string {
  return `${humanDuration(nowMs - toEpochMs(time))} ago`;
}

/** Milliseconds since the epoch. */
function toEpochMs(time: string | number): number {
  return typeof time === "number" ? time * 1000 : Date.parse(time);
}

/**
 * Formats a size like `docker images` (`77.5MB`), in powers of 1000 with three significant digits.
 */
export function humanSize(bytes: number): string {
  return formatWithUnit(bytes, 1000, ["B", "kB", "MB", "GB", "TB", "PB"], 3);
}

/**
 * Formats a size like `docker info` (`23.54GiB`), in powers of 1024 with four significant digits.
 */
export function bytesSize(bytes: number): string {
  return formatWithUnit(bytes, 1024, ["B", "KiB", "MiB", "GiB", "TiB", "PiB"], 4);
}

/** Returns the first 12 characters of an ID, without the `sha256:` prefix. */
export function shortId(id: string): string {
  return id.replace(/^sha256:/, "").slice(0, 12);
}

/** Truncates text to `length` characters. Truncated text ends with an ellipsis. */
export function ellipsis(text: string, length: number): string {
  const characters = [...text];
  if (characters.length <= length) return text;
  return length <= 1 ? (characters[0] ?? "") : `${characters.slice(0, length - 1).join("")}…`;
}

/** Compares names in natural order, so that web.2 sorts before web.10. */
export function naturalOrder(a: string, b: string): number {
  const pieces = /(\d+|\D+)/g;
  const [left, right] = [a.match(pieces) ?? [], b.match(pieces) ?? []];
  for (let index = 0; index < Math.min(left.length, right.length); index += 1) {
    const [x = "", y = ""] = [left[index], right[index]];
    if (x === y) continue;
    if (/^\d/.test(x) && /^\d/.test(y) && Number(x) !== Number(y)) return Number(x) - Number(y);
    return x < y ? -1 : 1;
  }
  return left.length - right.length;
}

function formatWithUnit(
  value: number,
  base: number,
  units: readonly string[],
  digits: number,
): string {
  let size = value;
  let unit = 0;
  while (size >= base && unit < units.length - 1) {
    size /= base;
    unit += 1;
  }
  // Like Go's %.3g, round to significant digits and omit trailing zeros.
  const rounded =
    size >= 10 ** digits ? String(Math.round(size)) : String(Number(size.toPrecision(digits)));
  return `${rounded}${units[unit]}`;
}
