/** What the commands that read the metrics history share: their flags, requests and formats. */

import { type Cli, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { bytesSize } from "../../../cli/output/units.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import { parseTimestamp } from "../../../specs/values.ts";
import { getStack, stackLabel } from "../../access/model/user.ts";
import type { EventJson, RangeJson } from "../model/json.ts";

export type Parameters = Readonly<Record<string, string | null>>;
type Value = number | null | undefined;

export function readRange(cli: Cli, flags: { text(name: string): string | null }): Parameters {
  const read = (name: string) => {
    const text = flags.text(name);
    if (text === null) return null;
    try {
      // A small number is a duration that lacks its unit, and not a time in 1970.
      if (!/^[1-9]\d{0,5}$/.test(text)) return parseTimestamp(text, cli.now());
    } catch {
      // Docker's error names neither the flag nor the forms.
    }
    throw failure(
      "invalid",
      `invalid value ${JSON.stringify(text)} for --${name}: expected a duration such as 30m, 12h or 7d, or a time such as ${formatTime(cli.now() / 1000)}`,
    );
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
  const found = service
    ? await cli.engine().json<ServiceJson>("GET", `/services/${encodeURIComponent(service)}`)
    : null;
  if (!stack) return;
  if (found !== null && getStack(found.Spec.Labels ?? {}) !== stack)
    throw failure("not-found", `service ${service} is not in stack ${stack}; omit --stack`);
  const filters = JSON.stringify({ label: { [`${stackLabel}=${stack}`]: true } });
  const services = await cli.engine().json<unknown[]>("GET", "/services", { query: { filters } });
  if (services.length === 0)
    throw failure(
      "not-found",
      say`stack ${stack} not found, and the range has no metrics of it; run ${command("stack ls")}`,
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
  cpus: orDash((value) => value.toFixed(3)),
  share: orDash((value) => `${Math.round(value * 100)}%`),
  bytes: orDash(bytesSize),
  ms: orDash((value) =>
    value < 1_000 ? `${Math.round(value)}ms` : `${(value / 1_000).toFixed(1)}s`,
  ),
};
