/**
 * Formats and parses Docker's timestamps. Responses use RFC 3339 with nanoseconds, and requests
 * usually use fractional Unix seconds.
 */
import type { InstantMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { goDurationNs } from "../../lib/go-duration.ts";

/** The zero value of Go's time.Time, which means unset. */
export const zeroTime = "0001-01-01T00:00:00Z";

/** Formats a time like Go's RFC3339Nano, without trailing zeros. Returns the zero time for null. */
export function formatTime(at: InstantMs | null): string {
  if (at === null) return zeroTime;
  const text = new Date(at).toISOString();
  const fraction = at % 1000;
  if (fraction === 0) return `${text.slice(0, 19)}Z`;
  return fraction % 10 !== 0 ? text : `${text.slice(0, fraction % 100 === 0 ? 21 : 22)}Z`;
}

/** Pads the fractional seconds to nine digits, as in Docker's logs. */
export function withNineDigits(time: string): string {
  const parts = /^([^.Z+]+?)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/.exec(time);
  if (parts === null) return time;
  return `${parts[1]}.${(parts[2] ?? "").padEnd(9, "0").slice(0, 9)}${parts[3]}`;
}

/**
 * Parses `seconds[.fraction]`, a date with an optional time and zone, or a duration before `now`
 * (api/types/time in moby). Returns nanoseconds since the epoch, or null for an empty string.
 * Throws ShoalError("invalid").
 */
export function parseTimestamp(
  name: string,
  text: string,
  now: InstantMs | null = null,
): bigint | null {
  if (text === "") return null;
  const parts = /^(-?\d{1,15})(?:\.(\d{1,9}))?$/.exec(text);
  if (parts !== null) {
    const fraction = BigInt((parts[2] ?? "").padEnd(9, "0"));
    return BigInt(parts[1] ?? "0") * 1_000_000_000n + fraction;
  }
  const durationNs = now === null ? null : goDurationNs(text);
  if (durationNs !== null && now !== null) {
    return BigInt(Math.round(now - durationNs / 1_000_000)) * 1_000_000n;
  }
  const [, day, time = "T00:00", zone = ""] =
    /^(\d{4}-\d\d-\d\d)(T\d\d:\d\d[\d:.]*)?(Z|[+-]\d\d:\d\d)?$/.exec(text) ?? [];
  const parsed = day === undefined ? Number.NaN : Date.parse(day + time + zone);
  if (Number.isNaN(parsed)) {
    throw failure(
      "invalid",
      `invalid value for "${name}": failed to parse value as time or duration: "${text}"`,
    );
  }
  return BigInt(parsed) * 1_000_000n;
}

/** Formats a duration as "About a minute" or "3 hours", like HumanDuration in docker/go-units. */
export function humanDuration(ms: number): string {
  const seconds = Math.floor(ms / 1000);
  if (seconds < 1) return "Less than a second";
  if (seconds === 1) return "1 second";
  if (seconds < 60) return `${seconds} seconds`;
  const minutes = Math.floor(seconds / 60);
  if (minutes === 1) return "About a minute";
  if (minutes < 60) return `${minutes} minutes`;
  const hours = Math.round(seconds / 3600);
  if (hours === 1) return "About an hour";
  if (hours < 48) return `${hours} hours`;
  if (hours < 24 * 7 * 2) return `${Math.floor(hours / 24)} days`;
  if (hours < 24 * 30 * 2) return `${Math.floor(hours / 24 / 7)} weeks`;
  if (hours < 24 * 365 * 2) return `${Math.floor(hours / 24 / 30)} months`;
  return `${Math.floor(hours / 24 / 365)} years`;
}
