/** The `shoal network reach` command. */

import { printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { goJson } from "../../../cli/output/template.ts";
import { failure } from "../../../lib/errors.ts";

interface ReachJson {
  readonly Allowed: boolean;
  readonly Networks: readonly {
    readonly Network: string;
    readonly Allowed: boolean;
    readonly Reason: string;
  }[];
  readonly Warnings: readonly string[];
}

export const reach: CommandSpec = {
  name: "reach",
  usage: "[OPTIONS] SOURCE TARGET[:PORT[/udp]]",
  summary: "Show whether network policy allows one service to connect to another",
  arguments: [2, 2],
  flags: [{ name: "format", kind: "string", help: "Print the result as JSON with 'json'" }],
  run: async ({ cli, args, flags }) => {
    const format = flags.text("format");
    if (format !== null && format !== "json") {
      throw failure("invalid", `invalid --format "${format}": the only supported format is json`);
    }
    const [source = "", target = ""] = args;
    const result = await cli
      .engine()
      .unversionedJson<ReachJson>("GET", "/shoal/v1/networks/reach", { query: { source, target } });
    if (format === "json") printLine(cli, goJson(result));
    else for (const line of formatResult(result, source, target)) printLine(cli, line);
    return result.Allowed ? 0 : 1;
  },
};

function formatResult(result: ReachJson, source: string, target: string): readonly string[] {
  const verdict = (isAllowed: boolean) => (isAllowed ? "allowed" : "denied");
  const networks = result.Networks.map(
    ({ Network, Allowed, Reason }) => `  ${verdict(Allowed)} on network ${Network}: ${Reason}`,
  );
  return [
    `${verdict(result.Allowed)}: ${source} -> ${target}`,
    ...(networks.length > 0 ? networks : ["  the services share no overlay network"]),
    ...result.Warnings.map((warning) => `WARNING: ${warning}`),
  ];
}
