/** `shoal service rebalance` moves running tasks to nodes that have joined or recovered. */

import type { RebalanceJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { pauseOrAbort } from "../output/progress.ts";
import { renderTable } from "../output/table.ts";
import { formatTaskCount } from "./drain.ts";

/** The interval at which progress is polled. */
const pollIntervalMs = 500;

export const rebalance: CommandSpec = {
  name: "rebalance",
  usage: "[OPTIONS] [SERVICE...]",
  summary: "Move running tasks to less loaded nodes, starting each replacement first",
  arguments: [0, null],
  flags: [
    { name: "dry-run", kind: "bool", help: "Only show which tasks would move, and why" },
    { name: "detach", short: "d", kind: "bool", help: "Do not wait until all tasks have moved" },
  ],
  run: async ({ cli, args, flags }) => {
    const isDryRun = flags.isEnabled("dry-run");
    const plan = await requestRebalance(cli, isDryRun ? "GET" : "POST", args);
    if (plan.Moves.length === 0) {
      printLine(
        cli,
        plan.Moving > 0 ? `${formatTaskCount(plan.Moving)} already being moved` : "Nothing to move",
      );
    } else {
      const rows = plan.Moves.map((move) => [move.TaskName, move.From, move.To, move.Reason]);
      cli.out.write(renderTable(["TASK", "FROM", "TO", "WHY"], rows));
    }
    if (!isDryRun && !flags.isEnabled("detach")) await waitUntilMoved(cli, args, plan.Moves.length);
    return 0;
  },
};

async function requestRebalance(
  cli: Cli,
  method: "GET" | "POST",
  services: readonly string[],
): Promise<RebalanceJson> {
  const query = new URLSearchParams(services.map((service) => ["service", service]));
  return await cli
    .engine()
    .unversionedJson<RebalanceJson>(method, `/shoal/v1/placement/rebalance?${query}`);
}

/**
 * Prints the number of remaining moves whenever it changes. Ctrl-C stops the wait but does not
 * cancel the moves.
 */
async function waitUntilMoved(
  cli: Cli,
  services: readonly string[],
  planned: number,
): Promise<void> {
  let lastReported = planned;
  for (;;) {
    const startedAt = cli.now();
    const {
      Moves: moves,
      Moving: moving,
      Asked: isRequested,
    } = await requestRebalance(cli, "GET", services);
    const remaining = isRequested || moving > 0 ? Math.max(moves.length, moving) : 0;
    if (remaining !== lastReported)
      printLine(
        cli,
        remaining === 0 ? "All tasks have moved" : `${formatTaskCount(remaining)} left to move`,
      );
    lastReported = remaining;
    if (!isRequested && moving === 0) return;
    // Each request rehearses the remaining moves, which takes seconds in a large swarm.
    const pauseMs = Math.max(pollIntervalMs, 4 * (cli.now() - startedAt));
    if (await pauseOrAbort(pauseMs, cli.signal)) return;
  }
}
