/** `shoal http ls` and `shoal http nodes`. */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { filterFlag, listFormatFlag, noTruncFlag, quietFlag } from "../../../cli/common-flags.ts";
import type { Flags } from "../../../cli/flag.ts";
import { type ListFormat, type ListLayout, renderList } from "../../../cli/output/list.ts";
import { ellipsis } from "../../../cli/output/units.ts";
import { failure } from "../../../lib/errors.ts";
import {
  formatCertificate,
  formatErrorRate,
  formatLatency,
  formatRate,
  formatReason,
  formatState,
  formatTarget,
  formatTasks,
} from "../model/format.ts";
import {
  type EntryNodeList,
  type EntryNodeStatus,
  type HttpSettingsJson,
  httpApiPath,
  type RouteList,
  type RouteStatus,
} from "../model/status.ts";

const issuerLengthMax = 18;
/** A problem that many routes share names only this many. */
const routesNamedMax = 3;

export function fetchRoutes(cli: Cli): Promise<RouteList> {
  return cli.engine().json<RouteList>("GET", `${httpApiPath}/routes`);
}

export const ls: CommandSpec = {
  name: "ls",
  aliases: ["list"],
  usage: "[OPTIONS] [SERVICE...]",
  summary: "List the routes with their certificates and traffic",
  arguments: [0, null],
  flags: [filterFlag, listFormatFlag, noTruncFlag, quietFlag("Only display routes")],
  run: async ({ cli, args, flags }) => {
    const matches = parseFilters(flags.list("filter"));
    const { Routes, Warnings } = await fetchRoutes(cli);
    const ids = await Promise.all(args.map((name) => findServiceId(cli, Routes, name)));
    const routes = Routes.filter(
      (route) => matches(route) && (ids.length === 0 || ids.includes(route.ServiceID)),
    );
    const format = readFormat(flags);
    const isTruncated = isTable(format) && !flags.isEnabled("no-trunc");
    const layout = createRouteLayout(
      cli.now(),
      isTruncated,
      routes.some(({ Restrictions }) => Restrictions?.length),
    );
    cli.out.write(renderList(layout, routes, format));
    if (isTable(format)) printParagraph(cli, listProblems(routes));
    for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
    return 0;
  },
};

/** The routes are searched first, because looking up a service needs a leader. */
async function findServiceId(cli: Cli, routes: readonly RouteStatus[], name: string) {
  const route = routes.find(({ Service }) => Service === name && name !== "");
  if (route !== undefined) return route.ServiceID;
  const path = `/services/${encodeURIComponent(name)}`;
  return (await cli.engine().json<{ ID: string }>("GET", path)).ID;
}

const filterFields = { host: "Host", service: "Service", stack: "Stack", state: "State" } as const;

/** A route must match one value of each filter. */
function parseFilters(filters: readonly string[]): (route: RouteStatus) => boolean {
  const values = new Map<keyof RouteStatus, unknown[]>();
  for (const filter of filters) {
    const name = filter.slice(0, filter.indexOf("="));
    const [, field] = Object.entries(filterFields).find(([key]) => key === name) ?? [];
    if (field === undefined) {
      const expected = Object.keys(filterFields).join(", ");
      throw failure("invalid", `invalid filter '${name}': expected one of ${expected}`);
    }
    values.set(field, [...(values.get(field) ?? []), filter.slice(name.length + 1)]);
  }
  return (route) => [...values].every(([field, allowed]) => allowed.includes(route[field]));
}

/** Returns one line for each problem, with the routes that have it. */
function listProblems(routes: readonly RouteStatus[]): readonly string[] {
  const names = new Map<string, Set<string>>();
  for (const { Route, Problems } of routes) {
    for (const { Message } of Problems) {
      names.set(Message, (names.get(Message) ?? new Set<string>()).add(Route));
    }
  }
  return [...names].map(([message, all]) => {
    const rest = all.size > routesNamedMax ? ` and ${all.size - routesNamedMax} more` : "";
    return `${[...all].slice(0, routesNamedMax).join(", ")}${rest}: ${message}`;
  });
}

function createRouteLayout(
  nowMs: number,
  isTruncated: boolean,
  hasRestrictions: boolean,
): ListLayout<RouteStatus> {
  // The name of the swarm's own CA ends with an ID.
  const shorten = (issuer: string) =>
    isTruncated ? ellipsis(issuer.replace(/ [0-9a-f]{8}$/, ""), issuerLengthMax) : issuer;
  const column = (header: string, value: (route: RouteStatus) => string) => ({ header, value });
  return {
    columns: {
      Route: column("ROUTE", ({ Route }) => Route),
      Host: column("HOST", ({ Host }) => Host),
      URL: column("URL", ({ URL }) => URL),
      Target: column("SERVICE", formatTarget),
      Service: column("SERVICE", ({ Service }) => Service),
      Stack: column("STACK", ({ Stack }) => Stack),
      Port: column("PORT", ({ Port }) => String(Port ?? "")),
      Tasks: column("READY", formatTasks),
      // An earlier release does not send them.
      Access: column("ACCESS", ({ Restrictions }) => (Restrictions?.join(", ") ?? "-") || "open"),
      TLS: column("TLS", ({ TLS }) => TLS),
      Certificate: column("CERTIFICATE", (route) => formatCertificate(route, nowMs, shorten)),
      Issuer: column("ISSUER", ({ Certificate }) => Certificate?.Issuer ?? ""),
      Serial: column("SERIAL", ({ Certificate }) => Certificate?.Serial ?? ""),
      Expires: column("EXPIRES", ({ Certificate }) => Certificate?.NotAfter ?? ""),
      Rate: column("REQ/S", ({ Traffic }) => formatRate(Traffic)),
      Errors: column("5XX", ({ Traffic }) => formatErrorRate(Traffic)),
      P95: column("P95", ({ Traffic }) => formatLatency(Traffic)),
      State: column("STATUS", ({ State }) => State),
      Status: column("STATUS", formatState),
      Reason: column("REASON", formatReason),
    },
    table: [
      "Route",
      "Target",
      "Tasks",
      "Certificate",
      "Rate",
      "Errors",
      "P95",
      ...(hasRestrictions ? ["Access"] : []),
      "State",
    ],
    quiet: "Route",
  };
}

export const nodes: CommandSpec = {
  name: "nodes",
  usage: "[OPTIONS]",
  summary: "List the entry nodes and the HTTP settings",
  arguments: [0, 0],
  flags: [listFormatFlag, quietFlag("Only display IDs")],
  run: async ({ cli, flags }) => {
    const [{ Nodes: entries, Warnings }, settings] = await Promise.all([
      cli.engine().json<EntryNodeList>("GET", `${httpApiPath}/nodes`),
      cli.engine().json<HttpSettingsJson>("GET", `${httpApiPath}/settings`),
    ]);
    const format = readFormat(flags);
    cli.out.write(renderList(createNodeLayout(settings), entries, format));
    for (const warning of Warnings) warn(cli, `WARNING: ${warning}`);
    if (!isTable(format)) return 0;
    const sick = entries.filter(({ Problem }) => Problem !== "");
    printParagraph(
      cli,
      sick.map(({ Hostname, Problem }) => `${Hostname}: ${Problem}`),
    );
    printParagraph(cli, listSettings(settings, entries));
    return 0;
  },
};

function createNodeLayout({ Address }: HttpSettingsJson): ListLayout<EntryNodeStatus> {
  return {
    columns: {
      ID: { header: "ID", value: ({ ID }) => ID },
      Hostname: { header: "HOSTNAME", value: ({ Hostname }) => Hostname },
      Addr: { header: "ADDRESS", value: ({ Addr }) => Addr },
      State: { header: "STATUS", value: ({ State }) => State },
      SharedAddress: { header: "SHARED ADDRESS", value: (n) => (n.HoldsAddress ? Address : "") },
      Problem: { header: "PROBLEM", value: ({ Problem }) => Problem },
    },
    table: ["ID", "Hostname", "Addr", "State", ...(Address === "" ? [] : ["SharedAddress"])],
    quiet: "ID",
  };
}

function listSettings(settings: HttpSettingsJson, entries: readonly EntryNodeStatus[]): string[] {
  const holder = entries.find(({ HoldsAddress }) => HoldsAddress)?.Hostname ?? "no node";
  const protocol = settings.ProxyProtocol ? " (PROXY protocol)" : "";
  const caCount = settings.ACMECACert.split("-----BEGIN").length - 1;
  return Object.entries({
    Mode: settings.Mode,
    Ports: `${settings.HTTPPort} (HTTP), ${settings.HTTPSPort} (HTTPS)`,
    Constraints: settings.Constraints.join(", "),
    "Trusted proxies": settings.TrustedProxies.join(", ") + protocol,
    "Shared address": settings.Address && `${settings.Address}, held by ${holder}`,
    Dashboard: settings.DashboardHost,
    Registry: settings.RegistryHost,
    "ACME directory": settings.ACMEDirectory,
    "ACME email": settings.ACMEEmail,
    "ACME CA": caCount === 0 ? "" : `${caCount} certificate${caCount === 1 ? "" : "s"}`,
    "ACME DNS job": settings.ACMEDNSJob,
    "ACME EAB key ID": settings.ACMEEABKeyID ?? "",
  }).flatMap(([name, value]) => (value === "" ? [] : `${`${name}:`.padEnd(17)}${value}`));
}

function readFormat(flags: Flags): ListFormat {
  return { format: flags.text("format"), quiet: flags.isEnabled("quiet") };
}

function isTable({ format, quiet }: ListFormat): boolean {
  return !quiet && ["", "table"].includes(format?.trim() ?? "");
}

function printParagraph(cli: Cli, lines: readonly string[]): void {
  if (lines.length > 0) cli.out.write("\n");
  for (const line of lines) printLine(cli, line);
}
