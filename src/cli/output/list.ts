/**
 * Renders lists like the Docker CLI's formatter: as a table by default, or according to --format
 * and --quiet.
 */

import { escapeLine } from "./escape.ts";
import { alignColumns, renderTable } from "./table.ts";
import { goJsonForHtml, parseTemplate } from "./template.ts";

export interface Column<Row> {
  readonly header: string;
  value(row: Row): string;
  /** Whether the value is a boolean in JSON output. */
  readonly bool?: true;
}
export interface ListLayout<Row> {
  /** The columns, keyed by their template field names, in the order of Docker's JSON output. */
  readonly columns: Readonly<Record<string, Column<Row>>>;
  /** The columns of the default table. */
  readonly table: readonly string[];
  /** The only column that --quiet prints. */
  readonly quiet: string;
}
export interface ListFormat {
  /** The --format value. Null and "table" select the default table. */
  readonly format: string | null;
  readonly quiet: boolean;
}

/** Renders a list. Throws `invalid` for a malformed template. */
export function renderList<Row>(
  layout: ListLayout<Row>,
  rows: readonly Row[],
  options: ListFormat,
): string {
  const format = options.format === null || options.format === "" ? "table" : options.format.trim();
  if (options.quiet && (format === "table" || format === "raw")) {
    const column = layout.columns[layout.quiet];
    return rows.map((row) => `${escapeLine(column?.value(row) ?? "")}\n`).join("");
  }
  if (format === "table") {
    const columns = layout.table.flatMap((name) => layout.columns[name] ?? []);
    return renderTable(
      columns.map((column) => column.header),
      rows.map((row) => columns.map((column) => column.value(row))),
    );
  }
  if (format === "json") {
    return rows.map((row) => `${goJsonForHtml(jsonFields(layout, row))}\n`).join("");
  }
  const unescaped = format.replaceAll("\\t", "\t").replaceAll("\\n", "\n");
  if (/^table\s/.test(unescaped)) {
    const template = parseTemplate(unescaped.replace(/^table\s+/, ""));
    const headers = Object.fromEntries(
      Object.entries(layout.columns).map(([name, column]) => [name, column.header]),
    );
    const lines = [headers, ...rows.map((row) => fields(layout, row))].map((value) =>
      template(value).split("\t"),
    );
    return alignColumns(lines, 10, 3);
  }
  const template = parseTemplate(unescaped);
  return rows.map((row) => `${template(fields(layout, row))}\n`).join("");
}

function fields<Row>(layout: ListLayout<Row>, row: Row): Record<string, string> {
  return Object.fromEntries(
    Object.entries(layout.columns).map(([name, column]) => [name, escapeLine(column.value(row))]),
  );
}
function jsonFields<Row>(layout: ListLayout<Row>, row: Row): Record<string, string | boolean> {
  const entries = Object.entries(layout.columns).map(([name, column]) => {
    const text = column.value(row);
    return [name, column.bool === true ? text === "true" : text] as const;
  });
  return Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));
}
