/** The weekly hours in which nodes may be rebooted, such as `Sun 03:00-05:00 Europe/Berlin`. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { getUtcOffsetMs, isTimeZone } from "../../../model/schedule.ts";

export interface RebootWindow {
  /** The days on which the window opens. Sunday is 0. */
  readonly weekdays: ReadonlySet<number>;
  readonly startMinute: number;
  readonly durationMinutes: number;
  readonly timeZone: string;
}

const dayNames = ["sunday", "monday", "tuesday", "wednesday", "thursday", "friday", "saturday"];
const minutesPerDay = 24 * 60;
const windowLengthMax = 128;
const windowPattern = /^(?:([a-z,-]+) +)?(\d\d?):([0-5]\d)-(\d\d?):([0-5]\d)(?: +([\w+/-]+))?$/i;

/** Throws ShoalError("invalid"). Without days, the window opens every day. */
export function parseRebootWindow(text: string): RebootWindow {
  const invalid = (reason: string) =>
    failure("invalid", `invalid reboot window ${JSON.stringify(abbreviate(text, 64))}: ${reason}`);
  const match = text.length > windowLengthMax ? null : windowPattern.exec(text);
  if (match === null) {
    throw invalid(
      'expected [DAYS] HH:MM-HH:MM [TIME ZONE], such as "Sun 03:00-05:00" or "Mon-Fri 23:00-01:00 Europe/Berlin"',
    );
  }
  const [, days = "sun-sat", startHour, startMinutes, endHour, endMinutes, timeZone = "UTC"] =
    match;
  const startMinute = Number(startHour) * 60 + Number(startMinutes);
  const endMinute = Number(endHour) * 60 + Number(endMinutes);
  if (startMinute >= minutesPerDay || endMinute > minutesPerDay) {
    throw invalid("expected times from 00:00 to 24:00");
  }
  if (startMinute === endMinute) throw invalid("it ends when it begins; a day is 00:00-24:00");
  if (!isTimeZone(timeZone)) throw invalid("expected a time zone such as Europe/Berlin");
  const weekdays = parseDays(days);
  if (weekdays === null) throw invalid("expected days such as Sun, Sat,Sun or Mon-Fri");
  const durationMinutes = endMinute - startMinute + (endMinute < startMinute ? minutesPerDay : 0);
  return { weekdays, startMinute, durationMinutes, timeZone };
}

/** A window that passes midnight belongs to the day on which it opens. */
export function isWindowOpen(window: RebootWindow, now: InstantMs): boolean {
  const localMs = now + getUtcOffsetMs(window.timeZone, now);
  const shifted = new Date(localMs - window.startMinute * 60_000);
  const elapsedMinutes = shifted.getUTCHours() * 60 + shifted.getUTCMinutes();
  return window.weekdays.has(shifted.getUTCDay()) && elapsedMinutes < window.durationMinutes;
}

function parseDays(text: string): ReadonlySet<number> | null {
  const weekdays = new Set<number>();
  for (const range of text.toLowerCase().split(",")) {
    const days = range
      .split("-")
      .map((word) => dayNames.findIndex((name) => word === name || word === name.slice(0, 3)));
    const [first = -1, last = first] = days;
    if (days.length > 2 || days.includes(-1)) return null;
    for (let day = first; day !== last; day = (day + 1) % 7) weekdays.add(day);
    weekdays.add(last);
  }
  return weekdays;
}
