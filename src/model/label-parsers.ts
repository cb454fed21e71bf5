/** Parsers for the values of `shoal.*` labels. */

import { assert } from "../lib/assert.ts";
import { nsPerMs } from "../lib/clock.ts";
import { goDurationNs, longDurationNs } from "../lib/go-duration.ts";
import { type FeatureLevel, featureLevels } from "./feature-level.ts";

export interface LabelParser<T> {
  /** Completes the sentence "expected ...". */
  readonly expected: string;
  /** All valid values, if they are a few words. */
  readonly choices?: readonly string[];
  /** Returns undefined for an invalid value. */
  parse(text: string): T | undefined;
  /** Returns a clause that names the part of an invalid value, and the rule that it breaks. */
  explain?(text: string): string | undefined;
  /** Returns the feature level that introduced this value, if it is newer than the label. */
  valueLevel?(text: string): FeatureLevel | undefined;
}

/** Accepts any text. The module that reads the label has its own grammar and error messages. */
/** The characters of an image name. A template is not one, because managers must know every image. */
export const referencePattern: RegExp = /^[\w[][\w.:/@[\]-]{0,511}$/;

export const text: LabelParser<string> = { expected: "text", parse: (value) => value };

export function oneOf<const W extends string>(...words: readonly W[]): LabelParser<W> {
  return {
    expected: `${words.slice(0, -1).join(", ")} or ${words.at(-1)}`,
    choices: words,
    parse: (value) => words.find((word) => word === value),
  };
}

const switchWords: ReadonlyMap<string, boolean> = new Map([
  ...["true", "on", "auto"].map((word) => [word, true] as const),
  ...["false", "off"].map((word) => [word, false] as const),
]);

/** Every switch accepts all of `switchWords`. Earlier releases know only its own two values. */
function onOrOff<const T extends string | boolean>(on: T, off: T): LabelParser<T> {
  return {
    expected: `${on} or ${off}`,
    choices: [...switchWords.keys()],
    parse: (value) => (switchWords.has(value) ? (switchWords.get(value) ? on : off) : undefined),
    valueLevel: (value) =>
      switchWords.has(value) && value !== `${on}` && value !== `${off}`
        ? featureLevels.teams
        : undefined,
  };
}

export const boolean: LabelParser<boolean> = onOrOff(true, false);
export const autoOrOff: LabelParser<"auto" | "off"> = onOrOff("auto", "off");

/** Accepts any text, like `text`, and reads `false` as `off`. */
export const textOrOff: LabelParser<string> = {
  expected: "text",
  parse: (value) => (value === "false" ? "off" : value),
  valueLevel: (value) => (value === "false" ? featureLevels.teams : undefined),
};

export function integer(min: number, max: number): LabelParser<number> {
  return {
    expected: `an integer from ${min} to ${max}`,
    parse(value) {
      const number = Number(value);
      return /^-?\d+$/.test(value) && number >= min && number <= max ? number : undefined;
    },
  };
}

function toMs(ns: number | null): number | undefined {
  return ns === null || ns < 0 ? undefined : ns / nsPerMs;
}

/** Earlier releases do not know days and weeks, so only labels that managers read accept them. */
function longDurationLevel(value: string): FeatureLevel | undefined {
  return goDurationNs(value) === null && longDurationNs(value) !== null
    ? featureLevels.teams
    : undefined;
}

/** Parses a duration of zero or more into milliseconds. */
export const durationMs: LabelParser<number> = {
  expected: "a duration such as 90s, 5m or 24h",
  parse: (value) => toMs(longDurationNs(value)),
  valueLevel: longDurationLevel,
};

export const positiveLongDurationMs: LabelParser<number> = {
  ...durationMs,
  expected: "a positive duration such as 90s, 5m or 24h",
  parse: (value) => durationMs.parse(value) || undefined,
};

export const positiveDurationMs: LabelParser<number> = {
  expected: "a positive duration such as 90s, 5m or 24h",
  parse: (value) => toMs(goDurationNs(value)) || undefined,
};

/** Parses a duration from `min` to `max` into milliseconds. */
export function durationBetween(min: string, max: string, example: string): LabelParser<number> {
  const [msMin, msMax] = [durationMs.parse(min), durationMs.parse(max)];
  assert(msMin !== undefined && msMax !== undefined, "the bounds of a duration are durations");
  return {
    expected: `a duration from ${min} to ${max}, such as ${example}`,
    parse(value) {
      const ms = durationMs.parse(value);
      return ms !== undefined && ms >= msMin && ms <= msMax ? ms : undefined;
    },
  };
}

const leaseMsMin = 10_000;
const leaseMsMax = 3_600_000;

/** Parses `wait`, or the duration of a lease into milliseconds. */
export const waitOrLeaseMs: LabelParser<"wait" | number> = {
  expected: "wait, or a lease from 10s to 1h such as 30s",
  parse(value) {
    if (value === "wait") return value;
    const leaseMs = toMs(goDurationNs(value)) ?? 0;
    return leaseMs >= leaseMsMin && leaseMs <= leaseMsMax ? leaseMs : undefined;
  },
};

export interface SecretEnvEntry {
  readonly name: string;
  readonly target: string;
}

export const secretEnv: LabelParser<readonly SecretEnvEntry[]> = {
  expected: "a comma-separated list of VARIABLE=TARGET, where TARGET is the target of a secret",
  parse(value) {
    const entries = value.split(",").map((entry) => {
      const [, name = "", target = ""] = /^([A-Za-z_][\w.-]*)=(.+)$/.exec(entry.trim()) ?? [];
      return { name, target };
    });
    return entries.every(({ name }) => name !== "") ? entries : undefined;
  },
};

/** Names are converted to lower case, because services are looked up that way. */
export const serviceNames: LabelParser<readonly string[]> = {
  expected: "a comma-separated list of service names",
  parse(value) {
    const names = value
      .split(",")
      .map((name) => name.trim().toLowerCase())
      .filter((name) => name !== "");
    return names.every((name) => /^[\w.-]+$/.test(name)) ? names : undefined;
  },
};

export const serviceName: LabelParser<string> = {
  expected: "the name of a service",
  parse: (value) => (/^[\w.-]+$/.test(value) ? value.toLowerCase() : undefined),
};

export const percentage: LabelParser<number> = {
  expected: "a whole percentage from 0% to 100%",
  parse: (value) => (value.endsWith("%") ? integer(0, 100).parse(value.slice(0, -1)) : undefined),
};

export interface CanarySize {
  readonly value: number;
  /** True if `value` is a percentage of the replicas instead of a number of tasks. */
  readonly isPercent: boolean;
}

export const canarySize: LabelParser<CanarySize> = {
  expected: "a positive number of tasks, or a percentage from 1% to 100%",
  parse(text) {
    const isPercent = text.endsWith("%");
    const value = isPercent ? percentage.parse(text) : integer(1, 100_000).parse(text);
    return value ? { value, isPercent } : undefined;
  },
};

export const manualOrDurationMs: LabelParser<"manual" | number> = {
  expected: "manual, or a duration such as 10m",
  parse: (value) => (value === "manual" ? value : durationMs.parse(value)),
  valueLevel: longDurationLevel,
};

export const runtimeName: LabelParser<string> = {
  expected: "the name of an OCI runtime, such as crun",
  parse: (text) => (/^[a-zA-Z0-9][\w.-]{0,127}$/.test(text) ? text : undefined),
};

export const mebibytesOrMore: LabelParser<number> = {
  expected: "a size of at least 1m, such as 500m or 2g",
  parse(text) {
    const [, number, unit = "b"] = /^(\d{1,15}(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? [];
    const bytes = Math.trunc(Number(number) * 1024 ** "bkmgt".indexOf(unit.toLowerCase()));
    return bytes >= 1024 ** 2 ? bytes : undefined;
  },
};
