/** `shoal simulate` predicts the effect of losing nodes, using a copy of the cluster state. */

import { failure } from "../../lib/errors.ts";
import type { NodeJson } from "../../specs/engine-types.ts";
import { type Cli, printLine, terminalWidth, warn } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { jsonFormatFlag, wantsJson } from "../common-flags.ts";
import { withJsonError } from "../output/json-error.ts";
import { renderWrappedTable } from "../output/table.ts";
import { describeStuckVolumes, listVolumes } from "./drain.ts";

interface ForecastJson {
  readonly KeepsMajority: boolean;
  readonly Tasks: readonly {
    readonly Name: string;
    readonly From: string;
    readonly To: string | null;
    readonly AfterMs: number | null;
    readonly Reason: string;
    readonly Volumes: readonly string[];
  }[];
}

export const simulate: CommandSpec = {
  name: "simulate",
  usage: "[OPTIONS] --without NODE [NODE...]",
  summary: "Show where tasks would move if nodes were lost, without changing anything",
  arguments: [0, null],
  flags: [
    { name: "without", kind: "list", shown: "NODE", help: "Node whose loss to simulate" },
    jsonFormatFlag,
  ],
  run: async ({ cli, args, flags }) => {
    const without = flags.list("without");
    if (without.length === 0)
      throw failure("invalid", "specify the nodes whose loss to simulate with --without NODE");
    const names = [...without, ...args];
    if (!wantsJson(flags)) return await showForecast(cli, "without", names);
    const forecast = await withJsonError(cli, true, fetchForecast(cli, "without", names));
    printLine(cli, JSON.stringify(forecast));
    return forecast.KeepsMajority && forecast.Tasks.every(({ AfterMs }) => AfterMs !== null)
      ? 0
      : 1;
  },
};

async function fetchForecast(
  cli: Cli,
  event: string,
  names: readonly string[],
): Promise<ForecastJson> {
  const query = new URLSearchParams(names.map((name) => [event, name]));
  return await cli.engine().unversionedJson("GET", `/shoal/v1/nodes/forecast?${query}`);
}

/** Prints what the loss or the drain of the nodes would do, and returns the exit code. */
export async function showForecast(
  cli: Cli,
  event: "without" | "drain",
  names: readonly string[],
): Promise<number> {
  const [forecast, nodes] = await Promise.all([
    fetchForecast(cli, event, names),
    cli.engine().json<readonly NodeJson[]>("GET", "/nodes"),
  ]);
  let isStuck = false;
  for (const node of nodes) {
    const isNamed = names.some((name) => name === nodeName(node) || name === node.ID);
    if (event !== "drain" || !isNamed) continue;
    const stuck = node.Status.Conditions
      ? describeStuckVolumes(node, await listVolumes(cli))
      : null;
    if (stuck !== null) warn(cli, `Warning: ${stuck}.`);
    isStuck ||= stuck !== null;
    if (node.Status.State !== "down") continue;
    warn(
      cli,
      `Warning: ${nodeName(node)} is down, so a drain can neither stop its containers nor move its volumes until it returns.`,
    );
  }
  const code = printForecast(
    cli,
    forecast,
    new Map(nodes.map((node) => [node.ID, nodeName(node)])),
    names,
  );
  return isStuck ? 1 : code;
}

/**
 * Prints the forecast. Returns exit code 1 if quorum would be lost or a task could not be
 * rescheduled.
 */
function printForecast(
  cli: Cli,
  { KeepsMajority, Tasks }: ForecastJson,
  nodes: ReadonlyMap<string | null, string>,
  without: readonly string[],
): number {
  const lostNodes = without.join(", ");
  if (!KeepsMajority) {
    printLine(
      cli,
      `Without ${lostNodes}, the swarm would lose quorum. Tasks on other nodes would keep running, but nothing could be rescheduled or changed until quorum is restored.`,
    );
    return 1;
  }
  if (Tasks.length === 0) {
    printLine(cli, `No task runs on ${lostNodes}.`);
    return 0;
  }
  const rows = Tasks.map((task) => [
    task.Name,
    nodes.get(task.From) ?? task.From,
    task.To === null ? "-" : (nodes.get(task.To) ?? task.To),
    task.AfterMs === null ? "-" : formatSeconds(task.AfterMs),
    [task.Reason, ...task.Volumes.map((name) => `starts without the data in volume ${name}`)]
      .filter((text) => text !== "")
      .join("; "),
  ]);
  cli.out.write(
    renderWrappedTable(["TASK", "FROM", "TO", "AFTER", "NOTE"], rows, terminalWidth(cli)),
  );
  const moveTimes = Tasks.flatMap(({ AfterMs }) => (AfterMs === null ? [] : [AfterMs]));
  const time = moveTimes.length === 0 ? "" : ` within ${formatSeconds(Math.max(...moveTimes))}`;
  printLine(cli, `\n${moveTimes.length} of ${Tasks.length} tasks would run on other nodes${time}.`);
  return moveTimes.length === Tasks.length ? 0 : 1;
}

function formatSeconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

function nodeName({ Spec, Description, ID }: NodeJson): string {
  return Spec.Name || Description?.Hostname || ID;
}
