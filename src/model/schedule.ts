/**
 * Job schedules. Service labels define a cron expression, its time zone, and how overlapping and
 * missed runs are handled.
 */
import type { InstantMs } from "../lib/clock.ts";
import { invalidLabel, readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

export const scheduleLabel: string = shoalLabels.schedule.key;

export interface Schedule {
  readonly minutes: Field;
  readonly hours: Field;
  readonly days: Field;
  readonly months: Field;
  readonly weekdays: Field;
  /** The IANA time zone name. */
  readonly timeZone: string;
  /** Whether a run that is due while the previous one is active is skipped or replaces it. */
  readonly overlap: "skip" | "replace";
  /** Whether a run that could not start on time is started late, once, or is skipped. */
  readonly missed: "run" | "skip";
}
interface Field {
  readonly values: ReadonlySet<number>;
  /** True if the field starts with `*`. */
  readonly isOpen: boolean;
}

const minuteMs = 60_000;
const hourMs: number = 60 * minuteMs;
const dayMs: number = 24 * hourMs;

/** The macros of crontab(5). `@reboot` has no meaning in a swarm. */
const macros: ReadonlyMap<string, string> = new Map([
  ["@hourly", "0 * * * *"],
  ["@daily", "0 0 * * *"],
  ["@midnight", "0 0 * * *"],
  ["@weekly", "0 0 * * 0"],
  ["@monthly", "0 0 1 * *"],
  ["@yearly", "0 0 1 1 *"],
  ["@annually", "0 0 1 1 *"],
]);

/** Returns whether the schedule is a macro such as `@daily`, which earlier releases cannot parse. */
export function usesScheduleMacro(labels: Labels): boolean {
  return labels[scheduleLabel]?.trim().startsWith("@") === true;
}

/** Returns false for a schedule such as February 30. Every other date falls on each weekday in some year. */
export function isEverDue({ days, months, weekdays }: Schedule): boolean {
  if (!days.isOpen && !weekdays.isOpen) return true;
  const leapYear = 2000;
  const lengths = [...months.values].map((month) =>
    new Date(Date.UTC(leapYear, month, 0)).getUTCDate(),
  );
  return Math.min(...days.values) <= Math.max(...lengths);
}

/**
 * Parses the schedule in a service's labels, or returns null if there is none. Throws
 * ShoalError("invalid") for the first invalid label.
 */
export function parseSchedule(labels: Labels): Schedule | null {
  const expression = labels[scheduleLabel];
  if (expression === undefined) return null;
  const fields = (macros.get(expression.trim().toLowerCase()) ?? expression).trim().split(/\s+/);
  const [minutes = "", hours = "", days = "", months = "", weekdays = ""] = fields;
  if (fields.length !== 5) {
    throw invalidLabel(
      scheduleLabel,
      expression,
      `expected five fields (minute, hour, day, month, day of week) or one of ${[...macros.keys()].join(", ")}`,
    );
  }
  const parseField = (
    text: string,
    min: number,
    max: number,
    names: readonly string[] = [],
  ): Field => readField(expression, text, min, max, names);
  const weekday = parseField(weekdays, 0, 7, ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]);
  return {
    minutes: parseField(minutes, 0, 59),
    hours: parseField(hours, 0, 23),
    days: parseField(days, 1, 31),
    months: parseField(months, 1, 12, monthNames),
    // Both 0 and 7 mean Sunday.
    weekdays: { ...weekday, values: new Set([...weekday.values].map((day) => day % 7)) },
    timeZone: validateTimeZone(readLabel(shoalLabels.scheduleTimeZone, labels)),
    overlap: readLabel(shoalLabels.scheduleOverlap, labels),
    missed: readLabel(shoalLabels.scheduleMissed, labels),
  };
}
const monthNames = "0 jan feb mar apr may jun jul aug sep oct nov dec".split(" ");

/**
 * Returns the first scheduled time after `from` and no later than `until`, or null if there is
 * none.
 */
export function nextDueTime(
  schedule: Schedule,
  from: InstantMs,
  until: InstantMs,
): InstantMs | null {
  let at = (Math.floor(from / minuteMs) + 1) * minuteMs;
  while (at <= until) {
    if (isDue(schedule, at)) return at as InstantMs;
    at += stepMs(schedule, at);
  }
  return null;
}

/**
 * Returns whether a run is due in the minute `at`. When clocks move forward, runs in the skipped
 * time are due immediately. When clocks move back, runs in the repeated hour are due only the first
 * time. Neither rule applies if the hour field starts with `*`.
 */
function isDue(schedule: Schedule, at: number): boolean {
  const offset = offsetMs(schedule, at);
  const isRepeatedHour = (): boolean => offsetMs(schedule, at - hourMs) - offset === hourMs;
  if (matchesTime(schedule, at + offset)) return schedule.hours.isOpen || !isRepeatedHour();
  if (schedule.hours.isOpen) return false;
  for (
    let skippedOffset = offsetMs(schedule, at - minuteMs);
    skippedOffset < offset;
    skippedOffset += minuteMs
  ) {
    if (matchesTime(schedule, at + skippedOffset)) return true;
  }
  return false;
}

/**
 * Returns how far the search can advance from `at` without missing a run. A month or a day that
 * does not match is skipped, except for its last hours, in case the UTC offset changes.
 */
function stepMs(schedule: Schedule, at: number): number {
  const localTime = at + offsetMs(schedule, at);
  const date = new Date(localTime);
  const remainingMs = schedule.months.values.has(date.getUTCMonth() + 1)
    ? dayMs - (localTime % dayMs)
    : Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1) - localTime;
  if (!matchesDay(schedule, date) && remainingMs > 4 * hourMs) return remainingMs - 3 * hourMs;
  return schedule.hours.values.has(date.getUTCHours()) ? minuteMs : hourMs - (localTime % hourMs);
}

/**
 * Returns whether the cron expression matches a local time. `localTime` is encoded as if it were
 * UTC.
 */
function matchesTime(schedule: Schedule, localTime: number): boolean {
  const date = new Date(localTime);
  return (
    schedule.minutes.values.has(date.getUTCMinutes()) &&
    schedule.hours.values.has(date.getUTCHours()) &&
    matchesDay(schedule, date)
  );
}

/**
 * As in crontab(5), if both the day of month and the day of week are restricted, either one may
 * match.
 */
function matchesDay({ days, months, weekdays }: Schedule, date: Date): boolean {
  if (!months.values.has(date.getUTCMonth() + 1)) return false;
  const matchesMonthDay = days.values.has(date.getUTCDate());
  const matchesWeekday = weekdays.values.has(date.getUTCDay());
  return days.isOpen || weekdays.isOpen
    ? matchesMonthDay && matchesWeekday
    : matchesMonthDay || matchesWeekday;
}

function offsetMs({ timeZone }: Schedule, at: number): number {
  return getUtcOffsetMs(timeZone, at);
}

/** Returns the time zone's offset from UTC, in milliseconds. */
export function getUtcOffsetMs(timeZone: string, at: number): number {
  if (timeZone === "UTC") return 0;
  const parts = /GMT(?:([+-])(\d+):(\d+))?/.exec(getFormatter(timeZone).format(at));
  const minutes = Number(parts?.[2] ?? 0) * 60 + Number(parts?.[3] ?? 0);
  return (parts?.[1] === "-" ? -minutes : minutes) * minuteMs;
}

/**
 * Formatters are cached by time zone, because creating one is the slowest operation in this module.
 */
const formatters = new Map<string, Intl.DateTimeFormat>();

function getFormatter(timeZone: string): Intl.DateTimeFormat {
  const cached = formatters.get(timeZone);
  if (cached !== undefined) return cached;
  const formatter = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  formatters.set(timeZone, formatter);
  return formatter;
}

export function isTimeZone(name: string): boolean {
  try {
    getFormatter(name);
    return true;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return false;
  }
}

function validateTimeZone(name: string): string {
  if (isTimeZone(name)) return name;
  const { key } = shoalLabels.scheduleTimeZone;
  throw invalidLabel(key, name, "expected a time zone such as Europe/Berlin");
}

/** Parses a comma-separated list of `*`, `N` or `N-M`, each with an optional `/STEP`. */
function readField(
  expression: string,
  text: string,
  min: number,
  max: number,
  names: readonly string[],
): Field {
  const values = new Set<number>();
  const parseValue = (word: string): number => {
    const nameIndex = names.indexOf(word.toLowerCase());
    return nameIndex >= 0 ? nameIndex : Number(word);
  };
  for (const part of text.split(",")) {
    const match = /^(?:\*|(\w+)(?:-(\w+))?)(?:\/(\d+))?$/.exec(part);
    const [, low, high, step] = match ?? [];
    const from = low === undefined ? min : parseValue(low);
    // `N/STEP` continues to the end of the field's range.
    const extendsToEnd = low === undefined || (high === undefined && step !== undefined);
    const to = extendsToEnd ? max : parseValue(high ?? low ?? "");
    const increment = Number(step ?? 1);
    if (match === null || !(min <= from && from <= to && to <= max) || increment < 1) {
      throw invalidLabel(
        scheduleLabel,
        expression,
        `"${part}" is malformed or out of range for its field`,
      );
    }
    for (let value = from; value <= to; value += increment) values.add(value);
  }
  return { values, isOpen: text.startsWith("*") };
}
