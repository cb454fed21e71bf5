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

/** Reads the forms that the charts print, `14:00` and `Jan 31 14:00`, as their latest occurrence. */
function parseShortDate(text: string, nowMs: number): number | null {
  const [, day, clock] = /^([A-Za-z]{3} \d\d? )?(\d\d?:\d\d)$/.exec(text) ?? [];
  const now = new Date(nowMs);
  const time = new Date(`${day ? day + now.getFullYear() : now.toDateString()} ${clock}`);
  if (clock === undefined || Number.isNaN(time.getTime())) return null;
  // The end of a range may be rounded up beyond the present.
  if (time.getTime() <= nowMs + 3_600_000) return time.getTime();
  return day ? time.setFullYear(time.getFullYear() - 1) : time.setDate(time.getDate() - 1);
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
export function toUrlTime(text = "", nowMs: number = Date.now()): string {
  const ms = parseDate(text) ?? parseShortDate(text, nowMs);
  return ms === null ? text : new Date(ms).toISOString();
}

/** Converts a value of the URL for a field, which shows a date in the browser's time zone. */
export function toFieldTime(text: string): string {
  const ms = parseDate(text);
  if (ms === null) return text;
  const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60_000);
  return local.toISOString().slice(0, 19).replace("T", " ");
}

/** In Unix seconds. */
export interface TimeRange {
  readonly since: number;
  readonly until: number;
}

/** The ranges that end now and have a link of their own, shortest first. */
export const presets: readonly string[] = ["15m", "30m", "1h", "3h", "6h", "24h", "7d", "30d"];
export const defaultSince = "6h";

/**
 * Returns the shortest preset with all data of the last six hours. If they have none, it reaches
 * back to the latest data. `findData` returns the times between which a preset has data.
 */
export async function choosePreset(
  findData: (since: string) => Promise<TimeRange | null>,
  nowMs: number,
): Promise<string> {
  const reaching = (time: number) => (preset: string) =>
    Number(toUnixSeconds("From", preset, nowMs)) <= time;
  const recent = await findData(defaultSince);
  if (recent !== null) {
    const shorter = presets.slice(0, presets.indexOf(defaultSince));
    return shorter.find(reaching(recent.since)) ?? defaultSince;
  }
  const earlier = await findData("30d");
  return presets.find(reaching(earlier?.until ?? nowMs / 1000)) ?? "30d";
}

/** Reads the parameters `since` and `until` of a page with charts. Throws if they are invalid. */
export function readRange(query: URLSearchParams, nowMs: number): TimeRange {
  const since = Number(toUnixSeconds("From", query.get("since") || defaultSince, nowMs));
  const until = Number(toUnixSeconds("To", query.get("until") || "0s", nowMs));
  if (since >= until) throw new Error("invalid time range: From must be earlier than To");
  return { since: Math.floor(since), until: Math.ceil(until) };
}

/** Returns the parameters of a page's URL. The range grows to whole minutes, the finest step of a chart. */
export function toUrlRange({ since, until }: TimeRange): { since: string; until: string } {
  const format = (minutes: number) => new Date(minutes * 60_000).toISOString();
  return { since: format(Math.floor(since / 60)), until: format(Math.ceil(until / 60)) };
}

export function toApiRange({ since, until }: TimeRange): { since: string; until: string } {
  return { since: String(since), until: String(until) };
}

/** Formats Unix seconds to the minute in the browser's time zone, such as `Jan 31 14:00`. */
export function formatMinute(seconds: number): string {
  const time = new Date(seconds * 1000);
  return `${time.toDateString().slice(4, 10)} ${time.toTimeString().slice(0, 5)}`;
}
