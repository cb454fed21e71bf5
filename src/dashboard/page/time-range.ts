/** The times of a search, which are durations before now or dates. The URL has dates in UTC. */

const unitMs: Readonly<Record<string, number>> = { s: 1e3, m: 6e4, h: 3.6e6, d: 8.64e7 };
const durationPattern = /^(\d{1,6})([smhd])$/;
const datePattern = /^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)?$/;

/** A date without a time zone is in the browser's. */
function parseDate(text: string): number | null {
  const full = /^\d{4}-\d\d-\d\d$/.test(text) ? `${text}T00:00` : text;
  const ms = datePattern.test(full) ? Date.parse(full.replace(" ", "T")) : Number.NaN;
  return Number.isNaN(ms) ? null : ms;
}

/** Returns the time in Unix seconds, or an empty string for an empty text. Throws if it is invalid. */
export function toUnixSeconds(label: string, text: string, nowMs: number): string {
  if (text === "") return "";
  const [, count, unit = ""] = durationPattern.exec(text) ?? [];
  const ms = count === undefined ? parseDate(text) : nowMs - Number(count) * (unitMs[unit] ?? 0);
  if (ms === null) {
    throw new Error(
      `invalid value "${text}" for ${label}: expected a duration such as 30m, 2h or 7d, or a time such as 2026-01-31 14:00`,
    );
  }
  return (Math.max(0, ms) / 1000).toFixed(3);
}

/** Converts the text of a field for the URL. */
export function toUrlTime(text = ""): string {
  const ms = parseDate(text);
  return ms === null ? text : new Date(ms).toISOString();
}

/** Converts a value of the URL for a field, which shows a date in the browser's time zone. */
export function toFieldTime(text: string): string {
  const ms = parseDate(text);
  if (ms === null) return text;
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace("T", " ");
}
