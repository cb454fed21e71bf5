/** The `shoal alert` commands. */

import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec, GroupSpec } from "../../../cli/command.ts";
import { jsonFormatFlag, listFormatFlag, quietFlag, wantsJson } from "../../../cli/common-flags.ts";
import { withJsonError } from "../../../cli/output/json-error.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { shortId, timeAgo } from "../../../cli/output/units.ts";
import { command, say } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { formatDown } from "../model/down.ts";
import { type AlertJson, type AlertList, alertsApiPath } from "../model/status.ts";
import { receiverCommands } from "./receivers.ts";
import { silenceCommands } from "./silences.ts";

const shownServicesMax = 3;

async function fetchAlerts(cli: Cli, includesResolved: boolean): Promise<readonly AlertJson[]> {
  const query = { all: includesResolved ? "1" : null };
  const { Alerts, Warnings } = await cli.engine().json<AlertList>("GET", alertsApiPath, { query });
  for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
  return Alerts;
}

const describeState = ({ State, SilencedUntil }: AlertJson) =>
  SilencedUntil === "" ? State : `${State} (silenced)`;

/** Lists the first few services that are down, unless the summary already names the only one. */
function summarizeDown({ Down = [], Subject }: AlertJson): string {
  const names = Subject.Kind === "service" ? [] : Down.map(({ Service }) => Service);
  const omitted = names.length - shownServicesMax;
  return names.slice(0, shownServicesMax).join(",") + (omitted > 0 ? ` and ${omitted} more` : "");
}

const createLayout = (
  nowMs: number,
  isHistory: boolean,
  hasDown: boolean,
): ListLayout<AlertJson> => ({
  columns: {
    ID: { header: "ID", value: ({ ID }) => shortId(ID) },
    Rule: { header: "RULE", value: ({ Rule }) => Rule },
    Severity: { header: "SEVERITY", value: ({ Severity }) => Severity },
    State: { header: "STATE", value: describeState },
    Started: { header: "STARTED", value: ({ StartedAt }) => timeAgo(StartedAt, nowMs) },
    Subject: { header: "SUBJECT", value: ({ Subject }) => Subject.Name || Subject.Kind },
    Summary: { header: "SUMMARY", value: ({ Summary }) => Summary },
    Down: { header: "DOWN", value: summarizeDown },
    Cause: { header: "CAUSE", value: ({ Cause }) => Cause },
    Advice: { header: "ADVICE", value: ({ Advice }) => Advice },
  },
  // The summary of a resolved alert describes its end, so only the rule says what happened.
  table: [
    "ID",
    "Severity",
    "State",
    "Started",
    ...(isHistory ? ["Rule"] : []),
    "Summary",
    ...(hasDown ? ["Down"] : []),
  ],
  quiet: "ID",
});

const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS]",
  summary: "List the open alerts",
  arguments: [0, 0],
  flags: [
    { name: "all", short: "a", kind: "bool", help: "Also show the recently resolved alerts" },
    listFormatFlag,
    quietFlag("Only display IDs"),
  ],
  run: async ({ cli, flags }) => {
    const alerts = await fetchAlerts(cli, flags.isEnabled("all"));
    const format = { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
    const hasDown = alerts.some((alert) => summarizeDown(alert) !== "");
    const layout = createLayout(cli.now(), flags.isEnabled("all"), hasDown);
    cli.out.write(renderList(layout, alerts, format));
    return 0;
  },
};

const explain: CommandSpec = {
  name: "explain",
  usage: "[OPTIONS] [ALERT|NAME]",
  summary: "Show the cause of alerts and the next step",
  arguments: [0, 1],
  flags: [jsonFormatFlag],
  run: async ({ cli, flags, args: [reference] }) => {
    const isJson = wantsJson(flags);
    const alerts = await withJsonError(cli, isJson, findAlerts(cli, reference));
    if (isJson) {
      printLine(cli, JSON.stringify(alerts));
      return 0;
    }
    if (alerts.length === 0) printLine(cli, "No alert is open.");
    for (const [index, alert] of alerts.entries()) {
      if (index > 0) printLine(cli, "");
      for (const line of describeAlert(alert)) printLine(cli, line);
    }
    return 0;
  },
};

async function findAlerts(cli: Cli, reference: string | undefined): Promise<readonly AlertJson[]> {
  const all = await fetchAlerts(cli, reference !== undefined);
  const named = all.filter((alert) => listNames(alert).includes(reference ?? ""));
  const matches = named.length > 0 ? named : all.filter(({ ID }) => ID.startsWith(reference ?? ""));
  const alerts = reference ? matches : all;
  if (alerts.length === 0 && reference !== undefined) {
    const advice = say`${command("alert ls", null, { flags: ["--all"] })} lists the alerts`;
    throw failure("not-found", say`no alert has the ID or the subject ${reference}; ${advice}`);
  }
  return alerts;
}

function listNames({
  Subject,
  Services,
  Sites: own = [],
  Down = [],
}: AlertJson): readonly string[] {
  const withHost = (site: string) => [site, site.replace(/\/.*/, "")];
  const down = Down.flatMap(({ Service, Volumes, Sites }) => [
    Service,
    ...Volumes,
    ...Sites.flatMap(withHost),
  ]);
  return [Subject.Name, Subject.Stack, ...Services, ...down, ...own.flatMap(withHost)];
}

function describeAlert(alert: AlertJson): readonly string[] {
  const fields = {
    ID: shortId(alert.ID),
    State: `${alert.State}, ${alert.Severity} (${alert.Rule})`,
    Started: alert.StartedAt,
    Ended: alert.EndedAt,
    Silenced: alert.SilencedUntil && `until ${alert.SilencedUntil}`,
    Down: formatDown(alert.Down),
    Cause: alert.Cause,
    Services: alert.Services.join(", "),
    Next: alert.Advice,
  };
  const lines = Object.entries(fields).filter(([, value]) => value !== "");
  return [alert.Summary, ...lines.map(([name, value]) => `  ${`${name}:`.padEnd(10)}${value}`)];
}

export const alertCommands: GroupSpec["commands"] = [
  ls,
  explain,
  ...receiverCommands,
  ...silenceCommands,
].sort((a, b) => (a.name < b.name ? -1 : 1));
