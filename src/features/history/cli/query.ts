/** What the commands that read the metrics history share: their flags, requests and formats. */

import { type Cli, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { bytesSize } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { parseTimestamp } from "../../../specs/values.ts";
import type { EventJson, RangeJson } from "../model/json.ts";

export type Parameters = Readonly<Record<string, string | null>>;
type Value = number | null | undefined;

export function readRange(cli: Cli, flags: { text(name: string): string | null }): Parameters {
  const read = (name: string) => {
    const text = flags.text(name);
    return text === null ? null : parseTimestamp(text, cli.now());
  };
  return { since: read("since"), until: read("until") };
}

export async function getHistory<T>(cli: Cli, path: string, query: Parameters): Promise<T> {
  try {
    return await cli.engine().unversionedJson<T>("GET", path, { query });
  } catch (error) {
    if (classifyApiError(error) !== "unknown-route") throw error;
    throw failure(
      "failed-precondition",
      "reading the metrics history: this manager runs an earlier release, which keeps none; upgrade it first",
    );
  }
}

export function printWarnings(cli: Cli, answers: readonly RangeJson[]): void {
  for (const text of new Set(answers.flatMap(({ Warnings }) => Warnings)))
    warn(cli, escapeLine(`WARNING: ${text}`));
}

/** Throws if a name without data does not exist, because it is then probably mistyped. */
export async function requireKnownNames(cli: Cli, { stack, service }: Parameters): Promise<void> {
  if (service) await cli.engine().json("GET", `/services/${encodeURIComponent(service)}`);
  if (!stack) return;
  const filters = JSON.stringify({ label: { [`com.docker.stack.namespace=${stack}`]: true } });
  const services = await cli.engine().json<unknown[]>("GET", "/services", { query: { filters } });
  if (services.length === 0)
    throw failure(
      "not-found",
      `stack ${stack} not found, and the range has no metrics of it; run "shoal stack ls"`,
    );
}

/** Returns a local time in a form that `--since` accepts. */
export function formatTime(seconds: number, hasSeconds = false): string {
  const offsetSeconds = new Date(seconds * 1000).getTimezoneOffset() * 60;
  return new Date((seconds - offsetSeconds) * 1000).toISOString().slice(0, hasSeconds ? 19 : 16);
}

export function formatRange({ Since, Until }: RangeJson): string {
  const zone = /GMT([+-]\d\d)(\d\d)/.exec(new Date(Until * 1000).toString());
  const offset = zone === null || zone[0] === "GMT+0000" ? "" : `${zone[1]}:${zone[2]}`;
  return `from ${formatTime(Since)} to ${formatTime(Until)} UTC${offset}`;
}

export function toEventRow({ Time, Kind, Stack, Text }: EventJson): string[] {
  return [formatTime(Time, true), Kind, Stack || "-", Text];
}

const orDash = (write: (value: number) => string) => (value: Value) =>
  value == null ? "-" : write(value);

export const format: Readonly<
  Record<"count" | "cpus" | "share" | "bytes" | "ms", (value: Value) => string>
> = {
  count: orDash((value) => String(Math.round(value * 10) / 10)),
  cpus: orDash((value) => value.toFixed(value > 0 && value < 0.1 ? 3 : 2)),
  share: orDash((value) => `${Math.round(value * 100)}%`),
  bytes: orDash(bytesSize),
  ms: orDash((value) =>
    value < 1_000 ? `${Math.round(value)}ms` : `${(value / 1_000).toFixed(1)}s`,
  ),
};
