/** The audit log of all managers, newest first. Its filters are in the URL. */

import { type ComponentChild, h } from "preact";
import type { AuditEntry, AuditPage } from "../../features/access/model/audit.ts";
import { formatUser } from "../../features/login/model/identity.ts";
import { apiRequest } from "./engine.ts";
import { field, linkWithQuery, QueryForm } from "./forms.ts";
import { loader, reloadPolledData } from "./loader.ts";
import { warningList } from "./plan-view.ts";
import { type SearchableRow, SearchableTable } from "./table.ts";
import { toFieldTime, toUnixSeconds, toUrlTime } from "./time-range.ts";

const defaultSince = "24h";
/** @limit Dashboard: Entries on the audit page. The newest that match the search are shown. */
const shownEntriesMax = 200;
const refreshIntervalMs = 60_000;

export function auditSection(query: URLSearchParams): ComponentChild {
  const [user, stack] = [query.get("user") ?? "", query.get("stack") ?? ""];
  const since = query.get("since") ?? defaultSince;
  const submit = (values: Readonly<Record<string, string>>) => {
    const link = linkWithQuery("#/access/audit-log", {
      ...values,
      since: toUrlTime(values["since"]),
    });
    if (link === location.hash) reloadPolledData();
    else location.hash = link;
  };
  const load = async () => {
    const filters = { user, stack, since: toUnixSeconds("Since", since, Date.now()) };
    const page = await apiRequest<AuditPage>("GET", linkWithQuery("/shoal/v1/audit", filters));
    return { warnings: listWarnings(page), rows: page.Entries.map(toRow).reverse() };
  };
  return [
    h(QueryForm, { query: String(query), submit }, [
      field("User", h("input", { name: "user", defaultValue: user })),
      field("Stack", h("input", { name: "stack", defaultValue: stack })),
      field(
        "Since",
        h("input", { name: "since", required: true, defaultValue: toFieldTime(since) }),
      ),
      h("button", null, "Show entries"),
    ]),
    loader(`audit ${query}`, {
      load,
      intervalMs: refreshIntervalMs,
      render: ({ warnings, rows }) => [
        warningList(warnings),
        h(SearchableTable, {
          headers: ["Time", "User", "Source", "Request", "Stack", "Result", "Details"],
          rows,
          rowsMax: shownEntriesMax,
          emptyText: "No entries match these filters.",
        }),
      ],
    }),
  ];
}

function listWarnings({ Entries, Truncated, Unreachable }: AuditPage): readonly string[] {
  return [
    ...(Truncated ? [`Only the newest ${Entries.length} matching entries were loaded.`] : []),
    ...Unreachable.map(
      ({ Node, Error: reason }) => `The entries of manager ${Node} are missing: ${reason}`,
    ),
  ];
}

function toRow(entry: AuditEntry, index: number): SearchableRow {
  const User = formatUser(entry.User, entry.Identity);
  const { Time, Source, Via, Verb, Kind, Stack, Result } = entry;
  const request = `${Verb} ${Kind} ${entry.Object}`;
  const details = describeEntry(entry);
  return {
    key: String(index),
    keywords: [User, Source, Via, request, Stack, details],
    facets: { Result, Kind },
    cells: [
      h("time", { class: "when", title: Time }, toFieldTime(Time)),
      h("span", { class: "when" }, User),
      [h("span", { class: "when" }, Source), !Via.startsWith(Source) && ` (${Via})`],
      h("span", { title: entry.Request }, request),
      Stack !== "" && h("span", { class: "when" }, Stack),
      h("span", { class: Result === "allowed" ? "when" : "when short" }, Result),
      details !== "" && h("span", { class: "why" }, details),
    ],
  };
}

function describeEntry({
  Missing,
  Changed = [],
  Changes = [],
  OmittedChanges,
}: AuditEntry): string {
  const changes = Changes.map(
    ({ Action, Kind, Object: name, Changed: fields }) =>
      `${Action} ${Kind} ${name}${fields === undefined ? "" : `: ${fields.join(", ")}`}`,
  );
  return [
    Missing && `missing: ${Missing}`,
    ...(changes.length > 0 ? changes : [Changed.join(", ")]),
    OmittedChanges && `and ${OmittedChanges} more`,
  ]
    .filter(Boolean)
    .join("; ");
}
