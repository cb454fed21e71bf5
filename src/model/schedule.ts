/** Schedules of jobs: labels of a service with a cron line, its time zone, and what becomes of a run that overlaps or was missed. */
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
  /** IANA name. */
  readonly timeZone: string;
  /** A run is due while the last one still works: it is left out, or takes its place. */
  readonly overlap: "skip" | "replace";
  /** Nobody could begin a run when it was due: it is made up for once, or left out. */
  readonly missed: "run" | "skip";
}
interface Field {
  readonly values: ReadonlySet<number>;
  /** It begins with `*`. */
  readonly isOpen: boolean;
}

const minuteMs = 60_000;
const hourMs: number = 60 * minuteMs;
const dayMs: number = 24 * hourMs;

/** The schedule that the labels of a service ask for; null: none. Throws ShoalError("invalid") on the first label that is wrong. */
export function scheduleOf(labels: Labels): Schedule | null {
  const line = labels[scheduleLabel];
  if (line === undefined) return null;
  const fields = line.trim().split(/\s+/);
  const [minutes = "", hours = "", days = "", months = "", weekdays = ""] = fields;
  if (fields.length !== 5) {
    throw invalidLabel(
      scheduleLabel,
      line,
      "it has five fields: minute, hour, day, month, day of week",
    );
  }
  const read = (text: string, first: number, last: number, names: readonly string[] = []): Field =>
    readField(line, text, first, last, names);
  const weekday = read(weekdays, 0, 7, ["sun", "mon", "tue", "wed", "thu", "fri", "sat"]);
  return {
    minutes: read(minutes, 0, 59),
    hours: read(hours, 0, 23),
    days: read(days, 1, 31),
    months: read(months, 1, 12, monthNames),
    // Sunday is 0 and 7.
    weekdays: { ...weekday, values: new Set([...weekday.values].map((day) => day % 7)) },
    timeZone: timeZoneOf(readLabel(shoalLabels.scheduleTimeZone, labels)),
    overlap: readLabel(shoalLabels.scheduleOverlap, labels),
    missed: readLabel(shoalLabels.scheduleMissed, labels),
  };
}
const monthNames = "0 jan feb mar apr may jun jul aug sep oct nov dec".split(" ");

/** The first time that is due behind `from` and not behind `until`; null: none. */
export function firstDue(schedule: Schedule, from: InstantMs, until: InstantMs): InstantMs | null {
  let at = (Math.floor(from / minuteMs) + 1) * minuteMs;
  while (at <= until) {
    if (isDue(schedule, at)) return at as InstantMs;
    at += stepMs(schedule, at);
  }
  return null;
}

/**
 * Whether the minute `at` is due. Where the clocks are put forward, the hours that are left out are due at once when they
 * would have been; where they are put back, an hour counts the first time only. A line for every hour needs neither.
 */
function isDue(schedule: Schedule, at: number): boolean {
  const offset = offsetMs(schedule, at);
  const isPutBack = (): boolean => offsetMs(schedule, at - hourMs) - offset === hourMs;
  if (fits(schedule, at + offset)) return schedule.hours.isOpen || !isPutBack();
  if (schedule.hours.isOpen) return false;
  for (let left = offsetMs(schedule, at - minuteMs); left < offset; left += minuteMs) {
    if (fits(schedule, at + left)) return true;
  }
  return false;
}

/** How long nothing can be due behind `at`. Days are left out but for their last hours, where the clocks may change. */
function stepMs(schedule: Schedule, at: number): number {
  const wall = at + offsetMs(schedule, at);
  const leftOfDay = dayMs - (wall % dayMs);
  if (!fitsDay(schedule, new Date(wall)) && leftOfDay > 4 * hourMs) return leftOfDay - 3 * hourMs;
  return schedule.hours.values.has(new Date(wall).getUTCHours())
    ? minuteMs
    : hourMs - (wall % hourMs);
}

/** Whether the line names this minute of the wall clock, written as if it were UTC. */
function fits(schedule: Schedule, wall: number): boolean {
  const date = new Date(wall);
  return (
    schedule.minutes.values.has(date.getUTCMinutes()) &&
    schedule.hours.values.has(date.getUTCHours()) &&
    fitsDay(schedule, date)
  );
}

/** As in crontab(5): where both days are given, one of them is enough. */
function fitsDay({ days, months, weekdays }: Schedule, date: Date): boolean {
  if (!months.values.has(date.getUTCMonth() + 1)) return false;
  const fitsMonth = days.values.has(date.getUTCDate());
  const fitsWeek = weekdays.values.has(date.getUTCDay());
  return days.isOpen || weekdays.isOpen ? fitsMonth && fitsWeek : fitsMonth || fitsWeek;
}

/** Milliseconds that the time zone's wall clock is ahead of UTC. */
function offsetMs({ timeZone }: Schedule, at: number): number {
  const parts = /GMT(?:([+-])(\d+):(\d+))?/.exec(formatOf(timeZone).format(at));
  const minutes = Number(parts?.[2] ?? 0) * 60 + Number(parts?.[3] ?? 0);
  return (parts?.[1] === "-" ? -minutes : minutes) * minuteMs;
}

/** Formats by time zone: making one takes longer than all else here. */
const formats = new Map<string, Intl.DateTimeFormat>();

function formatOf(timeZone: string): Intl.DateTimeFormat {
  const known = formats.get(timeZone);
  if (known !== undefined) return known;
  const made = new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  formats.set(timeZone, made);
  return made;
}

function timeZoneOf(name: string): string {
  try {
    formatOf(name);
    return name;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw invalidLabel(
      shoalLabels.scheduleTimeZone.key,
      name,
      "expected a time zone such as Europe/Berlin",
    );
  }
}

/** `*`, `N`, `N-M`, each with `/STEP` if need be, and lists of them. */
function readField(
  line: string,
  text: string,
  first: number,
  last: number,
  names: readonly string[],
): Field {
  const values = new Set<number>();
  const numberOf = (word: string): number => {
    const named = names.indexOf(word.toLowerCase());
    return named >= 0 ? named : Number(word);
  };
  for (const part of text.split(",")) {
    const found = /^(?:\*|(\w+)(?:-(\w+))?)(?:\/(\d+))?$/.exec(part);
    const [, low, high, step] = found ?? [];
    const from = low === undefined ? first : numberOf(low);
    // `N/STEP` goes on to the end.
    const open = low === undefined || (high === undefined && step !== undefined);
    const to = open ? last : numberOf(high ?? low ?? "");
    const by = Number(step ?? 1);
    if (found === null || !(first <= from && from <= to && to <= last) || by < 1) {
      throw invalidLabel(
        scheduleLabel,
        line,
        `"${part}" is not in the form or the range of its field`,
      );
    }
    for (let value = from; value <= to; value += by) values.add(value);
  }
  return { values, isOpen: text.startsWith("*") };
}
