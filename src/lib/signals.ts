/** Signals as users write them: with or without SIG, in any case, by number, by their older names (moby/sys/signal). */
import { failure, ShoalError } from "./errors.ts";

/** In the order of their numbers, from 1. */
const names: ReadonlySet<string> = new Set(
  (
    "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP TTIN TTOU " +
    "URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"
  ).split(" "),
);
/** Second names of some. */
const alsoCalled: ReadonlyMap<string, string> = new Map([
  ["CLD", "CHLD"],
  ["IOT", "ABRT"],
  ["POLL", "IO"],
]);
/** Linux has 64; of those of real time the C library keeps two for itself: RTMIN is 34. */
const signalMax = 64;
const realTimeSpan = 30;
const realTimeMin = 34;

/** `SIGTERM` for "term", "9" for "9". Throws ShoalError("invalid") in docker's words for what is no signal. */
export function signalName(text: string): string {
  if (/^\d{1,3}$/.test(text)) {
    const number = Number(text);
    if (number >= 1 && number <= signalMax) return String(number);
    throw failure("invalid", `invalid signal: ${text}`);
  }
  const upper = text.toUpperCase().replace(/^SIG/, "");
  const name = alsoCalled.get(upper) ?? upper;
  const offset = /^(?:RTMIN(?:\+(\d{1,2}))?|RTMAX(?:-(\d{1,2}))?)$/.exec(name);
  const isRealTime = offset !== null && Number(offset[1] ?? offset[2] ?? 0) <= realTimeSpan;
  if (names.has(name) || isRealTime) return `SIG${name}`;
  throw failure("invalid", `invalid signal: ${text}`);
}

/** Whether `signalName` takes it. */
export function isSignal(text: string): boolean {
  try {
    return signalName(text) !== "";
  } catch (error) {
    if (error instanceof ShoalError) return false;
    throw error;
  }
}

/** The number of a signal as `signalName` answers it. */
export function signalNumber(name: string): number {
  if (/^\d+$/.test(name)) return Number(name);
  const short = name.slice("SIG".length);
  const offset = Number(/\d+$/.exec(short)?.[0] ?? 0);
  if (short.startsWith("RTMIN")) return realTimeMin + offset;
  if (short.startsWith("RTMAX")) return signalMax - offset;
  return [...names].indexOf(short) + 1;
}
