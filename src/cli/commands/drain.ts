/** `shoal node drain`: takes a node out of service, and waits until its tasks have stopped. */

import { failure } from "../../lib/errors.ts";
import type { NodeJson, TaskJson } from "../../specs/engine-types.ts";
import { type Cli, say } from "../cli.ts";
import { filterQuery } from "../client.ts";
import { escapeLine } from "../output/escape.ts";
import { pauseOrAbort } from "../output/progress.ts";
import { ellipsis } from "../output/units.ts";

/** Time between two looks at the node's tasks. */
const lookMs = 500;
const ended = new Set(["complete", "shutdown", "failed", "rejected", "remove", "orphaned"]);

/** Waits until no task is left on the node. Throws when `timeoutMs` is over first; Ctrl-C ends the waiting, not the drain. */
export async function untilDrained(cli: Cli, node: NodeJson, timeoutMs: number): Promise<void> {
  const name = escapeLine(node.Description?.Hostname ?? node.ID);
  const deadline = cli.now() + timeoutMs;
  let told = "";
  for (;;) {
    const left = (await tasks(cli, { node: { [node.ID]: true } })).filter(
      ({ Status: status }) => !ended.has(status.State),
    );
    if (left.length === 0) {
      say(cli, `${name} is drained`);
      return;
    }
    const reasons = await waitsOf(cli, left);
    const news = [`${tasksAre(left.length)} left on ${name}`, ...reasons];
    if (news.join() !== told) for (const line of news) say(cli, line);
    told = news.join();
    if (cli.now() >= deadline) {
      throw failure(
        "unavailable",
        `node drain: ${tasksAre(left.length)} still on ${name} after ${timeoutMs / 1000} s; the node stays drained, and they stop when their replacements run`,
      );
    }
    if (await pauseOrAbort(lookMs, cli.signal)) return;
  }
}

/** "1 task is", "2 tasks are". */
export function tasksAre(count: number): string {
  return count === 1 ? "1 task is" : `${count} tasks are`;
}

/** Why replacements of these tasks do not run yet. */
async function waitsOf(cli: Cli, left: readonly TaskJson[]): Promise<readonly string[]> {
  const services = Object.fromEntries(left.map(({ ServiceID: id }) => [id ?? "", true as const]));
  const reasons = (await tasks(cli, { service: services }))
    .filter(({ Status: status }) => status.State === "pending" && status.Err)
    .map((task) => `  ${ellipsis(task.ID, 12)} waits: ${task.Status.Err}`);
  return [...new Set(reasons)].sort();
}

async function tasks(
  cli: Cli,
  filters: Readonly<Record<string, Readonly<Record<string, true>>>>,
): Promise<readonly TaskJson[]> {
  return await cli
    .engine()
    .json<TaskJson[]>("GET", "/tasks", { query: { filters: filterQuery(filters) } });
}
