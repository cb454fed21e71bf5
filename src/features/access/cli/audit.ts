/** `shoal audit` prints the merged audit logs of all managers. */

import { printLine, warn } from "../../../cli/cli.ts";
import type { CommandSpec } from "../../../cli/command.ts";
import { listFormatFlag } from "../../../cli/common-flags.ts";
import { type ListLayout, renderList } from "../../../cli/output/list.ts";
import { parseTimestamp } from "../../../specs/values.ts";
import { formatUser } from "../../login/model/identity.ts";
import { type AuditEntry, type AuditPage, auditEntriesMax } from "../model/audit.ts";

export const audit: CommandSpec = {
  name: "audit",
  usage: "[OPTIONS]",
  summary: "Show the changes and refused requests that the managers have recorded",
  arguments: [0, 0],
  flags: [
    listFormatFlag,
    {
      name: "since",
      kind: "string",
      help: "Only show entries since a timestamp or a duration ago",
    },
    { name: "stack", kind: "string", help: "Only show entries about this stack" },
    { name: "user", kind: "string", help: "Only show the requests of this user" },
  ],
  run: async ({ cli, flags }) => {
    const since = flags.text("since");
    const page = await cli.engine().json<AuditPage>("GET", "/shoal/v1/audit", {
      query: {
        since: since === null ? null : parseTimestamp(since, cli.now()),
        stack: flags.text("stack"),
        user: flags.text("user"),
      },
    });
    const format = flags.text("format");
    if (format === "json") for (const entry of page.Entries) printLine(cli, JSON.stringify(entry));
    else cli.out.write(renderList(layout, page.Entries, { format, quiet: false }));
    if (page.Truncated) {
      warn(cli, `WARNING: only the newest ${auditEntriesMax} matching entries are shown`);
    }
    for (const { Node, Error: reason } of page.Unreachable) {
      warn(cli, `WARNING: the entries of manager ${Node} are missing: ${reason}`);
    }
    return 0;
  },
};

const fields: readonly (keyof AuditEntry)[] = [
  "Time",
  "Node",
  "User",
  "Serial",
  "Source",
  "Via",
  "Request",
  "Verb",
  "Kind",
  "Object",
  "Stack",
  "Result",
  "Status",
  "Missing",
  "Version",
  "Changed",
];

function formatChanges({ Changes = [], OmittedChanges }: AuditEntry): string {
  const parts = Changes.map(
    ({ Action, Kind, Object: name, Changed }) =>
      `${Action} ${Kind} ${name}${Changed === undefined ? "" : `: ${Changed.join(",")}`}`,
  );
  return [...parts, ...(OmittedChanges ? [`and ${OmittedChanges} more`] : [])].join("; ");
}

const layout: ListLayout<AuditEntry> = {
  columns: {
    ...Object.fromEntries(
      fields.map((field) => [
        field,
        { header: field.toUpperCase(), value: (entry: AuditEntry) => String(entry[field] ?? "") },
      ]),
    ),
    User: { header: "USER", value: ({ User, Identity }) => formatUser(User, Identity) },
    Stack: { header: "STACK", value: ({ Stack, Stacks }) => Stacks?.join(",") ?? Stack },
    Changes: { header: "CHANGES", value: formatChanges },
    Details: {
      header: "DETAILS",
      value: (entry) => {
        const changes = formatChanges(entry) || (entry.Changed ?? []).join(",");
        // A deployment can be refused after it has changed some objects.
        return [entry.Missing && `missing: ${entry.Missing}`, changes].filter(Boolean).join("; ");
      },
    },
  },
  table: ["Time", "User", "Source", "Verb", "Kind", "Object", "Stack", "Result", "Details"],
  quiet: "Time",
};
