/** Waits until all services of a stack are running, and prints their progress. */

import { setTimeout as sleep } from "node:timers/promises";
import { failure } from "../../lib/errors.ts";
import { heldMessagePrefix } from "../../model/canary.ts";
import type { ServiceJson, TaskJson } from "../../specs/engine-types.ts";
import { stackLabel } from "../../specs/stack/stack.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { computeProgress, type ServiceProgress } from "./progress.ts";

/** The polling interval. */
const pollIntervalMs = 500;
/** How long all services must stay up to count as converged. The Docker CLI uses the same value. */
const stableMs = 5_000;

/**
 * Throws `unavailable` on timeout, and `failed-precondition` if a service has failed permanently.
 */
export async function waitForStack(
  cli: Cli,
  stack: string,
  timeoutMs: number,
  quiet: boolean,
): Promise<void> {
  const lastPrinted = new Map<string, string>();
  const deadline = cli.now() + timeoutMs;
  let convergedAt: number | null = null;
  for (;;) {
    const progress = await fetchProgress(cli, stack);
    for (const { name, text } of progress) {
      if (!quiet && lastPrinted.get(name) !== text) printLine(cli, `${name}: ${text}`);
      lastPrinted.set(name, text);
    }
    const failed = progress.filter(({ state }) => state === "failed");
    if (failed.length > 0) {
      throw failure("failed-precondition", `stack ${stack} failed: ${formatProgress(failed)}`);
    }
    const pending = progress.filter(({ state }) => state === "open");
    convergedAt = pending.length > 0 ? null : (convergedAt ?? cli.now());
    if (convergedAt !== null && cli.now() - convergedAt >= stableMs) {
      const isHeld = progress.some(({ text }) => text.startsWith(heldMessagePrefix));
      if (!quiet) printLine(cli, `Stack ${stack} ${isHeld ? "has a held update" : "converged"}`);
      return;
    }
    if (cli.now() >= deadline) {
      const details =
        pending.length > 0
          ? formatProgress(pending)
          : "its services are running but have not been stable for long enough";
      throw failure(
        "unavailable",
        `stack ${stack} did not converge within ${timeoutMs / 1000} s: ${details}`,
      );
    }
    await sleep(pollIntervalMs, undefined, { signal: cli.signal });
  }
}

async function fetchProgress(cli: Cli, stack: string): Promise<readonly ServiceProgress[]> {
  const label = { [`${stackLabel}=${stack}`]: true as const };
  const [services, tasks] = await Promise.all([
    cli
      .engine()
      .json<ServiceJson[]>("GET", "/services", { query: { filters: filterQuery({ label }) } }),
    cli.engine().json<TaskJson[]>("GET", "/tasks", {
      query: { filters: filterQuery({ label, "_up-to-date": { true: true } }) },
    }),
  ]);
  const serviceTasks = ({ ID }: ServiceJson) => tasks.filter(({ ServiceID }) => ServiceID === ID);
  return services
    .map((service) => computeProgress(service, serviceTasks(service)))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
}

function formatProgress(services: readonly ServiceProgress[]): string {
  return escapeLine(services.map(({ name, text }) => `${name}: ${text}`).join("; "));
}
