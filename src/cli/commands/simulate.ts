/** `shoal simulate`: what the loss of nodes would do, tried on a copy of the cluster's state. */
import { failure } from "../../lib/errors.ts";
import type { NodeJson } from "../../specs/engine-types.ts";
import { type Cli, printLine, terminalWidth } from "../cli.ts";
import type { CommandSpec } from "../command.ts";
import { renderFitted } from "../output/table.ts";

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
  usage: "--without NODE [NODE...]",
  summary: "Say where tasks would go if nodes were lost; nothing is changed",
  arguments: [0, null],
  flags: [{ name: "without", kind: "list", shown: "NODE", help: "Node that is lost" }],
  run: async ({ cli, args, flags }) => {
    const without = flags.list("without");
    if (without.length === 0)
      throw failure("invalid", "name the nodes that are lost: --without NODE");
    const names = [...without, ...args];
    const query = new URLSearchParams(names.map((name) => ["without", name]));
    const [forecast, nodes] = await Promise.all([
      cli.engine().plainJson<ForecastJson>("GET", `/shoal/v1/nodes/forecast?${query}`),
      cli.engine().json<readonly NodeJson[]>("GET", "/nodes"),
    ]);
    return tell(cli, forecast, new Map(nodes.map((node) => [node.ID, nameOf(node)])), names);
  },
};

/** Exit code 1: something would not run any more. */
function tell(
  cli: Cli,
  { KeepsMajority, Tasks }: ForecastJson,
  nodes: ReadonlyMap<string | null, string>,
  without: readonly string[],
): number {
  const lost = without.join(", ");
  if (!KeepsMajority) {
    printLine(
      cli,
      `Without ${lost} the managers that are left are no majority: tasks on other nodes go on, and nothing moves or can be changed until a majority is back.`,
    );
    return 1;
  }
  if (Tasks.length === 0) {
    printLine(cli, `No task runs on ${lost}.`);
    return 0;
  }
  const rows = Tasks.map((task) => [
    task.Name,
    nodes.get(task.From) ?? task.From,
    task.To === null ? "-" : (nodes.get(task.To) ?? task.To),
    task.AfterMs === null ? "-" : seconds(task.AfterMs),
    [task.Reason, ...task.Volumes.map((name) => `begins without the content of volume ${name}`)]
      .filter((text) => text !== "")
      .join("; "),
  ]);
  cli.out.write(renderFitted(["TASK", "FROM", "TO", "AFTER", "NOTE"], rows, terminalWidth(cli)));
  const moved = Tasks.flatMap(({ AfterMs }) => (AfterMs === null ? [] : [AfterMs]));
  const time = moved.length === 0 ? "" : ` within ${seconds(Math.max(...moved))}`;
  printLine(cli, `\n${moved.length} of ${Tasks.length} tasks run elsewhere${time}.`);
  return moved.length === Tasks.length ? 0 : 1;
}

function seconds(ms: number): string {
  return `${(ms / 1000).toFixed(1)} s`;
}

function nameOf({ Spec, Description, ID }: NodeJson): string {
  return Spec.Name || Description?.Hostname || ID;
}
