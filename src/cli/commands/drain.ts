/** `shoal node drain` takes a node out of service and waits until its tasks have stopped. */

import { failure } from "../../lib/errors.ts";
import type { NodeJson, TaskJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import { filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { pauseOrAbort } from "../output/progress.ts";
import { ellipsis } from "../output/units.ts";

/** The interval at which the node's tasks are polled. */
const pollIntervalMs = 500;
const terminalStates = new Set([
  "complete",
  "shutdown",
  "failed",
  "rejected",
  "remove",
  "orphaned",
]);

/**
 * Waits until no task is left on the node, and throws after `timeoutMs`. Ctrl-C stops the wait but
 * does not cancel the drain.
 */
export async function waitUntilDrained(cli: Cli, node: NodeJson, timeoutMs: number): Promise<void> {
  const name = escapeLine(node.Description?.Hostname ?? node.ID);
  const deadline = cli.now() + timeoutMs;
  let lastReport = "";
  for (;;) {
    const remaining = (await listTasks(cli, { node: { [node.ID]: true } })).filter(
      ({ Status: status }) => !terminalStates.has(status.State),
    );
    if (remaining.length === 0) {
      printLine(cli, `${name} is drained`);
      return;
    }
    const reasons = await pendingReasons(cli, remaining);
    const report = [`${formatTaskCount(remaining.length)} left on ${name}`, ...reasons];
    if (report.join() !== lastReport) for (const line of report) printLine(cli, line);
    lastReport = report.join();
    if (cli.now() >= deadline) {
      throw failure(
        "unavailable",
        `node drain: ${formatTaskCount(remaining.length)} still on ${name} after ${timeoutMs / 1000} s; the node remains in drain mode, and its tasks will stop once their replacements are running`,
      );
    }
    if (await pauseOrAbort(pollIntervalMs, cli.signal)) return;
  }
}

/** Formats a task count with its verb, such as "1 task is" or "2 tasks are". */
export function formatTaskCount(count: number): string {
  return count === 1 ? "1 task is" : `${count} tasks are`;
}

/** Returns the reasons why the replacements for these tasks are still pending. */
async function pendingReasons(
  cli: Cli,
  remaining: readonly TaskJson[],
): Promise<readonly string[]> {
  const services = Object.fromEntries(
    remaining.map(({ ServiceID: id }) => [id ?? "", true as const]),
  );
  const reasons = (await listTasks(cli, { service: services }))
    .filter(({ Status: status }) => status.State === "pending" && status.Err)
    .map((task) => `  ${ellipsis(task.ID, 12)} is pending: ${task.Status.Err}`);
  return [...new Set(reasons)].sort();
}

async function listTasks(
  cli: Cli,
  filters: Readonly<Record<string, Readonly<Record<string, true>>>>,
): Promise<readonly TaskJson[]> {
  return await cli
    .engine()
    .json<TaskJson[]>("GET", "/tasks", { query: { filters: filterQuery(filters) } });
}
