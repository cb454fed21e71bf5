/** `shoal node paths` shows how the nodes reach each other in the mesh. */
import { printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { renderTable } from "../../../cli/output/table.ts";
import { goJson } from "../../../cli/output/template.ts";
import { humanSize, naturalOrder } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import { type NodePathsJson, type PathJson, pathsApiPath } from "../model/status.ts";

const headers = ["FROM", "TO", "PATH", "VIA", "ROUND TRIP", "MTU", "SENT"];

export const nodePaths: CommandSpec = {
  name: "paths",
  usage: "[OPTIONS] [NODE...]",
  summary: "Show the paths from one or more nodes in the mesh, defaults to all nodes",
  arguments: [0, null],
  flags: [{ name: "format", kind: "string", help: "Print JSON with 'json'" }],
  run: async ({ cli, args, flags }) => {
    const format = flags.text("format");
    if (format !== null && format !== "json")
      throw failure("invalid", `invalid --format "${format}": the only supported format is json`);
    const query = new URLSearchParams(args.map((node) => ["node", node]));
    const path = `${pathsApiPath}?${query}`;
    const nodes = byHostname(await cli.engine().unversionedJson<NodePathsJson[]>("GET", path));
    const rows = nodes.flatMap(({ Hostname, Paths }) =>
      byHostname(Paths).map((item) => [Hostname, ...formatPath(item)]),
    );
    if (format === "json") printLine(cli, goJson(nodes));
    else cli.out.write(renderTable(headers, rows));
    const failed = nodes.filter((node) => node.Error !== undefined);
    for (const node of failed) warn(cli, `${node.Hostname}: ${node.Error}`);
    return failed.length > 0 ? 1 : 0;
  },
};

function byHostname<T extends { readonly Hostname: string }>(items: readonly T[]): T[] {
  return items.toSorted((a, b) => naturalOrder(a.Hostname, b.Hostname));
}

function formatPath({ Hostname, Type, Via, RoundTripMs: ms, MTU, SentBytes }: PathJson): string[] {
  const roundTrip = ms === null ? "" : `${ms.toFixed(ms < 10 ? 1 : 0)}ms`;
  return [Hostname, Type, Via, roundTrip, String(MTU ?? ""), humanSize(SentBytes)];
}
