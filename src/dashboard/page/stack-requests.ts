/** The paths, requests and log lines of a stack or one of its services in the selected time range. */
import { type ComponentChild, h } from "preact";
import {
  type PathJson,
  type PathListJson,
  pathsApiPath,
} from "../../features/history/model/json.ts";
import type { AccessLogRecord } from "../../features/http/model/access-log.ts";
import { formatLatency } from "./chart-data.ts";
import { rangeLink } from "./chart-range.ts";
import { requireSuccess } from "./engine.ts";
import { formatLogTime } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { readHistory } from "./history-charts.ts";
import { hasRole } from "./identity.ts";
import { loader } from "./loader.ts";
import { LogSearch } from "./log-search.ts";
import type { Overview } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { request } from "./session.ts";
import { stackLink } from "./stack-proposals.ts";
import { table } from "./table.ts";
import {
  defaultSince,
  formatMinute,
  readRange,
  type TimeRange,
  toApiRange,
  toUrlRange,
} from "./time-range.ts";

/** @limit Dashboard: Requests that are listed for a time range. The newest are shown. */
const listedRequestsMax = 100;
const listedPathsMax = 5;
const requestFilters = [
  { value: "", label: "All", filters: {} },
  { value: "slow", label: "Slow (500 ms or more)", filters: { duration: { "500ms": true } } },
  { value: "failing", label: "Failing (5xx)", filters: { status: { "5xx": true } } },
] as const;

/** An empty name selects everything. */
interface Scope {
  readonly stack: string;
  readonly service: string;
}

/** Says how to get `rangeDetails`, unless they are shown. */
export function rangeHint(query: URLSearchParams): ComponentChild {
  const range = tryReadRange(query);
  if (range === null || !hasRole("operator") || query.get("until")) return null;
  return h("p", { class: "why" }, [
    "Drag across a chart to see the logs and requests of that time, or ",
    h("a", { href: rangeLink(toUrlRange(range)) }, "select the whole range"),
    ".",
  ]);
}

/** Reading logs is expensive and audited, so it waits until the user has selected a range with an end. */
export function rangeDetails(
  scope: Scope,
  query: URLSearchParams,
  overview: Overview,
): ComponentChild {
  const range = tryReadRange(query);
  if (range === null || !hasRole("operator")) return null;
  const times = { since: query.get("since") || defaultSince, until: query.get("until") ?? "" };
  if (times.until === "") return null;
  const parameters = { ...scope, ...toApiRange(range) };
  return h("div", { key: `${times.since}/${times.until}` }, [
    loader("paths", {
      load: () => readHistory<PathListJson>(pathsApiPath, parameters),
      render: (paths) => paths && pathsSection(paths),
    }),
    requestsSection(parameters, query.get("requests")),
    logsSection(scope.stack, { ...times, service: scope.service }, overview),
  ]);
}

/** A changed search continues on the page of the logs. */
export function logsSection(
  stack: string,
  search: Record<string, string>,
  overview: Overview,
): ComponentChild {
  const base = stack === "" ? "#/logs" : `${stackLink(stack)}/logs`;
  return h("section", { class: "log-lines", "aria-label": "Log lines" }, [
    h("h2", null, "Log lines"),
    h(LogSearch, { base, stack, query: new URLSearchParams(search), overview }),
  ]);
}

/** The charts show the error of an invalid range. */
function tryReadRange(query: URLSearchParams): TimeRange | null {
  try {
    return readRange(query, Date.now());
  } catch {
    return null;
  }
}

function pathsSection({ Slowest, Failing, Warnings, Since, Until }: PathListJson): ComponentChild {
  const list = (title: string, paths: readonly PathJson[], emptyText: string) => {
    const rows = paths.slice(0, listedPathsMax).map(({ Service, Path, Requests, Errors, P95 }) => ({
      key: `${Service} ${Path}`,
      cells: [
        Path.startsWith("/")
          ? h("a", { href: rangeLink({ requests: Path }) }, h("code", null, Path))
          : Path,
        Service,
        Requests,
        Errors,
        formatLatency(P95),
      ],
    }));
    return h("section", { "aria-label": title }, [
      h("h2", null, title),
      rows.length === 0
        ? h("p", { class: "empty" }, emptyText)
        : table(["Path", "Service", "Requests", "5xx", "p95"], rows),
    ]);
  };
  return [
    h("div", { class: "path-lists" }, [
      list("Slowest paths", Slowest, "No requests were recorded."),
      list("Most failing paths", Failing, "No failed requests were recorded."),
    ]),
    h(
      "p",
      { class: "why" },
      `Paths are counted from ${formatMinute(Since)} to ${formatMinute(Until)}.`,
    ),
    warningList(Warnings),
  ];
}

function requestsSection(
  parameters: Record<string, string>,
  selected: string | null,
): ComponentChild {
  const ofPath = selected?.startsWith("/")
    ? [{ value: selected, label: "Selected path", filters: { path: { [selected]: true } } }]
    : [];
  const choices = [...requestFilters, ...ofPath];
  const current = choices.find(({ value }) => value === selected) ?? requestFilters[0];
  const links = choices.map(({ value, label }) =>
    h(
      "a",
      {
        href: rangeLink({ requests: value }),
        "aria-current": value === current.value ? "true" : undefined,
      },
      label,
    ),
  );
  return h("section", { class: "requests", "aria-label": "Requests" }, [
    h("h2", null, "Requests"),
    h("div", { class: "range" }, h("nav", { "aria-label": "Request filter" }, links)),
    loader(`requests/${current.value}`, {
      load: () => readRequests({ ...parameters, filters: JSON.stringify(current.filters) }),
      isExpensive: true,
      render: requestTable,
    }),
  ]);
}

async function readRequests(parameters: Record<string, string>): Promise<AccessLogRecord[]> {
  const path = linkWithQuery("/api/shoal/v1/http/logs", {
    ...parameters,
    tail: String(listedRequestsMax),
  });
  const text = await (await requireSuccess(await request(path, {}))).text();
  return text
    .split("\n")
    .flatMap((line) => (line === "" ? [] : (JSON.parse(line) as AccessLogRecord)));
}

function requestTable(records: readonly AccessLogRecord[]): ComponentChild {
  const warnings = records.flatMap((record) =>
    "Error" in record ? `The requests of node ${record.Node} are incomplete: ${record.Error}` : [],
  );
  const rows = records
    .filter((record) => "Request" in record)
    .sort((a, b) => Date.parse(b.Time) - Date.parse(a.Time))
    .slice(0, listedRequestsMax)
    .map(({ Time, Request: { method, host, uri, status, ms, service } }, index) => ({
      key: String(index),
      cells: [
        h("time", { class: "when", title: Time }, formatLogTime(Time)),
        h("span", { class: status >= 500 ? "short" : "" }, status < 0 ? "client left" : status),
        formatLatency(ms),
        service,
        h("code", null, `${method} ${host}${uri}`),
      ],
    }));
  return [
    warningList(warnings),
    rows.length === 0
      ? h(
          "p",
          { class: "empty" },
          "The access log has no such requests in this range. It is limited in size, so it may not reach as far back as the charts.",
        )
      : table(["Time", "Status", "Duration", "Service", "Request"], rows),
    rows.length === listedRequestsMax &&
      h(
        "p",
        { class: "why" },
        `The newest ${rows.length} requests are shown. Select a shorter range to see others.`,
      ),
  ];
}
