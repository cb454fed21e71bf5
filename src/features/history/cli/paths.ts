/** `shoal http paths` lists the slowest and the most failing paths. */
import { printLine } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { renderTable } from "../../../cli/output/table.ts";
import { failure } from "../../../lib/errors.ts";
import { type PathJson, type PathListJson, pathsApiPath } from "../model/json.ts";
import { rangeFlags } from "./flags.ts";
import {
  format,
  formatRange,
  getHistory,
  printWarnings,
  readRange,
  requireKnownNames,
} from "./query.ts";

export const paths: CommandSpec = {
  name: "paths",
  usage: "[OPTIONS] [SERVICE]",
  summary: "List the slowest and the most failing paths",
  arguments: [0, 1],
  flags: [
    { name: "format", kind: "string", help: "Format output: 'json'" },
    { name: "stack", kind: "string", help: "Show the paths of this stack" },
    ...rangeFlags,
  ],
  run: async ({ cli, args, flags }) => {
    const wanted = flags.text("format");
    if (wanted !== null && wanted !== "json")
      throw failure(
        "invalid",
        `invalid value ${JSON.stringify(wanted)} for --format: expected "json"`,
      );
    const query = {
      ...readRange(cli, flags),
      stack: flags.text("stack"),
      service: args[0] ?? null,
    };
    const list = await getHistory<PathListJson>(cli, pathsApiPath, query);
    if (list.Slowest.length === 0) await requireKnownNames(cli, query);
    printWarnings(cli, [list]);
    if (wanted !== null) printLine(cli, JSON.stringify(list));
    else if (list.Slowest.length === 0)
      printLine(cli, `There are no requests ${formatRange(list)}.`);
    else {
      const failing =
        list.Failing.length > 0
          ? render("MOST FAILING", list.Failing)
          : "No request had a 5xx status.\n";
      cli.out.write(
        `Requests ${formatRange(list)}\n\n${render("SLOWEST", list.Slowest)}\n${failing}`,
      );
    }
    return 0;
  },
};

function render(title: string, rows: readonly PathJson[]): string {
  return renderTable(
    [title, "SERVICE", "REQUESTS", "ERRORS", "P50", "P95", "P99", "TOTAL TIME"],
    rows.map(({ Path, Service, Requests, Errors, P50, P95, P99, TotalMs }) => [
      Path,
      Service,
      ...[Requests, Errors].map(format.count),
      ...[P50, P95, P99, TotalMs].map(format.ms),
    ]),
    0,
  );
}
