/** `shoal top` and `shoal service explain` for a past time. */

import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { renderTable } from "../../../cli/output/table.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { classifyApiError } from "../../../model/api-text.ts";
import { limitEvents } from "../model/batch.ts";
import {
  type EventListJson,
  eventsApiPath,
  type Grouping,
  type Metrics,
  type SeriesListJson,
  type SizingJson,
  seriesApiPath,
  sizingApiPath,
} from "../model/json.ts";
import {
  format,
  formatRange,
  formatTime,
  getHistory,
  type Parameters,
  printWarnings,
  readRange,
  requireKnownNames,
  toEventRow,
} from "./query.ts";

type Totals = Metrics<number | null>;
type Columns = Readonly<Record<string, (totals: Totals) => string>>;
type Flags = { text(name: string): string | null };

const stepsMax = 16;
const printedEventsMax = 30;

const trafficColumns: Columns = {
  REQUESTS: ({ Requests }) => format.count(Requests),
  ERRORS: ({ Errors }) => format.count(Errors),
  P50: ({ P50 }) => format.ms(P50),
  P95: ({ P95 }) => format.ms(P95),
  P99: ({ P99 }) => format.ms(P99),
};
const serviceColumns: Columns = {
  REPLICAS: ({ Replicas }) => format.count(Replicas),
  CPUS: ({ CPU }) => format.cpus(CPU),
  THROTTLED: ({ Throttled }) => format.share(Throttled),
  MEMORY: ({ Memory }) => format.bytes(Memory),
  RESTARTS: ({ Restarts }) => format.count(Restarts),
  ...trafficColumns,
};
const tables: readonly (readonly [Grouping, Columns])[] = [
  [
    "node",
    {
      CPUS: ({ CPU, CPUTotal }) => `${format.cpus(CPU)} / ${format.count(CPUTotal)}`,
      MEMORY: ({ Memory, MemoryTotal }) => `${format.bytes(Memory)} / ${format.bytes(MemoryTotal)}`,
      DISK: ({ Disk, DiskTotal }) => `${format.bytes(Disk)} / ${format.bytes(DiskTotal)}`,
    },
  ],
  ["service", serviceColumns],
  ["route", trafficColumns],
  ["volume", { "AVERAGE SIZE": ({ Disk }) => format.bytes(Disk) }],
];

export async function showPastSwarm(cli: Cli, flags: Flags): Promise<number> {
  const range = readRange(cli, flags);
  const get = (by: Grouping) =>
    getHistory<SeriesListJson>(cli, seriesApiPath, { ...range, by, points: "0" });
  const services = await get("service");
  const events = await getEvents(cli, services, null);
  const { Role } = await cli.engine().unversionedJson<{ Role: string }>("GET", "/shoal/v1/whoami");
  const answers = await Promise.all(
    tables
      .filter(([by]) => by !== "node" || Role === "admin")
      .map(async ([by, columns]) => ({
        by,
        columns,
        ...(by === "service" ? services : await get(by)),
      })),
  );
  printWarnings(cli, [...answers, events]);
  const filled = answers.filter(({ Series }) => Series.length > 0);
  const period = formatRange(services);
  printLine(
    cli,
    filled.length > 0 ? `Averages and totals ${period}` : `There are no metrics ${period}.`,
  );
  for (const { by, columns, Series } of filled)
    printTable(
      cli,
      by.toUpperCase(),
      columns,
      Series.map(({ Name, Total }) => [Name, Total]),
    );
  printEvents(cli, events);
  return 0;
}

export async function explainPast(cli: Cli, service: string, flags: Flags): Promise<number> {
  const query: Parameters = { ...readRange(cli, flags), service };
  const steps = await getHistory<SeriesListJson>(cli, seriesApiPath, {
    ...query,
    points: String(stepsMax),
  });
  const events = await getEvents(cli, steps, service);
  if (steps.Series.length === 0) await requireKnownNames(cli, query);
  printWarnings(cli, [steps, events]);
  if (flags.text("format") === "json") {
    printLine(cli, JSON.stringify({ ...steps, Events: events.Events }));
    return 0;
  }
  printLine(
    cli,
    steps.Series.length > 0
      ? `${service} ${formatRange(steps)}`
      : `There are no metrics of ${service} ${formatRange(steps)}.`,
  );
  for (const { Values, Total } of steps.Series) {
    const rows = Array.from(
      { length: (steps.Until - steps.Since) / steps.Step },
      (_, index): [string, Totals] => [
        formatTime(steps.Since + index * steps.Step),
        Object.fromEntries(
          Object.entries(Values).map(([metric, values]) => [metric, values[index]]),
        ),
      ],
    );
    printTable(cli, "TIME", serviceColumns, [...rows, ["overall", Total]]);
  }
  printEvents(cli, events);
  return 0;
}

/** The rest of an explanation must not depend on the history. */
export async function printSizing(cli: Cli, service: string): Promise<void> {
  try {
    const advice = await cli
      .engine()
      .unversionedJson<SizingJson[]>("GET", sizingApiPath, { query: { service } });
    for (const { Text } of advice) printLine(cli, escapeLine(`Resources: ${Text}`));
  } catch (error) {
    // An earlier release keeps no history.
    if (classifyApiError(error) !== "unknown-route")
      warn(
        cli,
        escapeLine(
          `WARNING: the resources were not compared with their use: ${errorMessage(error)}`,
        ),
      );
  }
}

/** Returns the events of the range that is printed, which is longer than the requested one. */
function getEvents(
  cli: Cli,
  { Since, Until }: SeriesListJson,
  service: string | null,
): Promise<EventListJson> {
  return getHistory(cli, eventsApiPath, {
    since: String(Math.max(0, Since)),
    until: String(Until),
    service,
  });
}

function printTable(
  cli: Cli,
  title: string,
  columns: Columns,
  rows: readonly (readonly [string, Totals])[],
): void {
  const cells = rows.map(([name, totals]) => [
    name,
    ...Object.values(columns).map((write) => write(totals)),
  ]);
  cli.out.write(`\n${renderTable([title, ...Object.keys(columns)], cells, 0)}`);
}

function printEvents(cli: Cli, { Events }: EventListJson): void {
  if (Events.length === 0) return;
  cli.out.write(
    `\n${renderTable(["TIME", "EVENT", "STACK", "DESCRIPTION"], limitEvents(Events, printedEventsMax).map(toEventRow), 0)}`,
  );
  if (Events.length > printedEventsMax)
    printLine(
      cli,
      `These are ${printedEventsMax} of ${Events.length} events. Select a shorter range to see all.`,
    );
}
