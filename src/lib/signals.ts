/**
 * Parses signals given by name, alias or number. Names are case-insensitive and the SIG prefix is
 * optional (moby/sys/signal).
 */
import { failure, ShoalError } from "./errors.ts";

/** The standard signal names, ordered by number and starting at 1. */
const names: ReadonlySet<string> = new Set(
  (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU " +
    "URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
  ).split(" "),
);
/** Maps alternative signal names to the standard ones. */
const aliases: ReadonlyMap<string, string> = new Map([
  ["CLD", "CHLD"],
  ["IOT", "ABRT"],
  ["POLL", "IO"],
]);
/** Linux has 64 signals. The C library reserves the first two real-time signals, so RTMIN is 34. */
const signalMax = 64;
const realTimeSpan = 30;
const realTimeMin = 34;

/**
 * Normalizes a signal: "term" becomes "SIGTERM", and "9" stays "9". Throws ShoalError("invalid")
 * with Docker's message for an unknown signal.
 */
export function signalName(text: string): string {
  if (/^\d{1,3}$/.test(text)) {
    const number = Number(text);
    if (number >= 1 && number <= signalMax) return String(number);
    throw failure("invalid", `invalid signal: ${text}`);
  }
  const upper = text.toUpperCase().replace(/^SIG/, "");
  const name = aliases.get(upper) ?? upper;
  const offset = /^(?:RTMIN(?:\+(\d{1,2}))?|RTMAX(?:-(\d{1,2}))?)$/.exec(name);
  const isRealTime = offset !== null && Number(offset[1] ?? offset[2] ?? 0) <= realTimeSpan;
  if (names.has(name) || isRealTime) return `SIG${name}`;
  throw failure("invalid", `invalid signal: ${text}`);
}

/** Returns whether `signalName` accepts the text. */
export function isSignal(text: string): boolean {
  try {
    return signalName(text) !== "";
  } catch (error) {
    if (error instanceof ShoalError) return false;
    throw error;
  }
}

/** Returns the number of a signal that `signalName` has normalized. */
export function signalNumber(name: string): number {
  if (/^\d+$/.test(name)) return Number(name);
  const short = name.slice("SIG".length);
  const offset = Number(/\d+$/.exec(short)?.[0] ?? 0);
  if (short.startsWith("RTMIN")) return realTimeMin + offset;
  if (short.startsWith("RTMAX")) return signalMax - offset;
  return [...names].indexOf(short) + 1;
}
