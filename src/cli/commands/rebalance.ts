/** `shoal service rebalance`: moves running tasks to nodes that joined or came back. */

import type { RebalanceJson } from "../../specs/engine-types.ts";
import { type Cli, printLine } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { pauseOrAbort } from "../output/progress.ts";
import { renderTable } from "../output/table.ts";
import { formatTaskCount } from "./drain.ts";

/** Time between two looks at the moves. */
const lookMs = 500;

export const rebalance: CommandSpec = {
  name: "rebalance",
  usage: "[OPTIONS] [SERVICE...]",
  summary: "Move running tasks to where there is room, each one only when its replacement runs",
  arguments: [0, null],
  flags: [
    { name: "dry-run", kind: "bool", help: "Only show which tasks would move, and why" },
    { name: "detach", short: "d", kind: "bool", help: "Do not wait until all have moved" },
  ],
  run: async ({ cli, args, flags }) => {
    const isDry = flags.on("dry-run");
    const plan = await ask(cli, isDry ? "GET" : "POST", args);
    if (plan.Moves.length === 0) {
      printLine(
        cli,
        plan.Moving > 0 ? `${formatTaskCount(plan.Moving)} on the move already` : "Nothing to move",
      );
    } else {
      const rows = plan.Moves.map((move) => [move.TaskName, move.From, move.To, move.Reason]);
      cli.out.write(renderTable(["TASK", "FROM", "TO", "WHY"], rows));
    }
    if (!isDry && !flags.on("detach")) await untilMoved(cli, args, plan.Moves.length);
    return 0;
  },
};

async function ask(
  cli: Cli,
  method: "GET" | "POST",
  services: readonly string[],
): Promise<RebalanceJson> {
  const query = new URLSearchParams(services.map((service) => ["service", service]));
  return await cli
    .engine()
    .plainJson<RebalanceJson>(method, `/shoal/v1/placement/rebalance?${query}`);
}

/** Tells how many are left whenever that changes; Ctrl-C ends the telling, not the moves. */
async function untilMoved(cli: Cli, services: readonly string[], planned: number): Promise<void> {
  let told = planned;
  for (;;) {
    const { Moves: moves, Moving: moving, Asked: asked } = await ask(cli, "GET", services);
    const left = asked || moving > 0 ? Math.max(moves.length, moving) : 0;
    if (left !== told)
      printLine(cli, left === 0 ? "All have moved" : `${formatTaskCount(left)} left to move`);
    told = left;
    if (!asked && moving === 0) return;
    if (await pauseOrAbort(lookMs, cli.signal)) return;
  }
}
