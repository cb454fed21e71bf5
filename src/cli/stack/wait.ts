/** Waits until all services of a stack run, and says on the way what they wait for. */

import { setTimeout as sleep } from "node:timers/promises";
import { failure } from "../../lib/errors.ts";
import type { ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { stackLabel } from "../../specs/stack/stack.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { progressOf, type ServiceProgress } from "./progress.ts";

/** Between two looks, in milliseconds. */
const lookMs = 500;
/** Time for which everything must stay up, as docker's command has it, in milliseconds. */
const stableMs = 5_000;

/** Throws `unavailable` when the time is over, and `failed-precondition` when a service has failed for good. */
export async function waitForStack(
  cli: Cli,
  stack: string,
  timeoutMs: number,
  quiet: boolean,
): Promise<void> {
  const shown = new Map<string, string>();
  const until = cli.now() + timeoutMs;
  let doneAt: number | null = null;
  for (;;) {
    const all = await look(cli, stack);
    for (const { name, text } of all) {
      if (!quiet && shown.get(name) !== text) printLine(cli, `${name}: ${text}`);
      shown.set(name, text);
    }
    const failed = all.filter(({ state }) => state === "failed");
    if (failed.length > 0) {
      throw failure("failed-precondition", `stack ${stack} failed: ${listOf(failed)}`);
    }
    const open = all.filter(({ state }) => state === "open");
    doneAt = open.length > 0 ? null : (doneAt ?? cli.now());
    if (doneAt !== null && cli.now() - doneAt >= stableMs) {
      if (!quiet) printLine(cli, `Stack ${stack} converged`);
      return;
    }
    if (cli.now() >= until) {
      const what = open.length > 0 ? listOf(open) : "its services have just come up";
      throw failure(
        "unavailable",
        `stack ${stack} did not converge within ${timeoutMs / 1000} s: ${what}`,
      );
    }
    await sleep(lookMs, undefined, { signal: cli.signal });
  }
}

async function look(cli: Cli, stack: string): Promise<readonly ServiceProgress[]> {
  const label = { [`${stackLabel}=${stack}`]: true as const };
  const [services, tasks] = await Promise.all([
    cli
      .engine()
      .json<ServiceJson[]>("GET", "/services", { query: { filters: filterQuery({ label }) } }),
    cli.engine().json<TaskJson[]>("GET", "/tasks", {
      query: { filters: filterQuery({ label, "_up-to-date": { true: true } }) },
    }),
  ]);
  const tasksOf = ({ ID }: ServiceJson) => tasks.filter(({ ServiceID }) => ServiceID === ID);
  return services
    .map((service) => progressOf(service, tasksOf(service)))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

function listOf(services: readonly ServiceProgress[]): string {
  return escapeLine(services.map(({ name, text }) => `${name}: ${text}`).join("; "));
}
