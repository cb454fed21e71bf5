/**
 * Lays out tables like Go's tabwriter in the Docker CLI, with a minimum column width of 10 and 3
 * spaces of padding.
 */
import { escapeValues } from "./escape.ts";

const columnWidthMin = 10;
const padding = 3;

/**
 * Renders a table. Every row must have as many cells as the header. The last cell is not padded.
 */
export function renderTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  minWidth: number = columnWidthMin,
): string {
  return renderColumns([header, ...rows], minWidth, padding);
}

/** The last column is wrapped only if at least this width is available for it. */
const lastColumnWidthMin = 20;

/**
 * Like `renderTable`, but wraps the last column so that lines fit in `columns`. Null means no
 * limit.
 */
export function renderWrappedTable(
  header: readonly string[],
  rawRows: readonly (readonly string[])[],
  columns: number | null,
): string {
  const rows = escapeValues(rawRows);
  const leadingCells = [header, ...rows].map((cells) => cells.slice(0, -1));
  const usedWidth = header
    .slice(0, -1)
    .map((_, index) =>
      Math.max(columnWidthMin, ...leadingCells.map((row) => width(row[index] ?? "") + padding)),
    )
    .reduce((sum, cellWidth) => sum + cellWidth, 0);
  const availableWidth = (columns ?? Number.POSITIVE_INFINITY) - usedWidth;
  if (availableWidth < lastColumnWidthMin) return renderTable(header, rows);
  const wrappedRows = rows.flatMap((row) => {
    const [first = "", ...continuationLines] = wrapWords(row.at(-1) ?? "", availableWidth);
    const empty = row.slice(0, -1).map(() => "");
    return [[...row.slice(0, -1), first], ...continuationLines.map((line) => [...empty, line])];
  });
  return renderTable(header, wrappedRows);
}

/** Wraps text at word boundaries. A word that is longer than `length` gets its own line. */
function wrapWords(text: string, length: number): readonly string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && width(line) + 1 + width(word) > length) {
      lines.push(line);
      line = word;
    } else line = line === "" ? word : `${line} ${word}`;
  }
  return [...lines, line];
}

/** Escapes the cells and aligns them in columns. */
export function renderColumns(
  lines: readonly (readonly string[])[],
  minWidth: number,
  pad: number,
): string {
  return alignColumns(escapeValues(lines), minWidth, pad);
}

/**
 * Aligns cells that are already escaped. As in tabwriter, a column's width depends only on
 * consecutive lines that have that column.
 */
export function alignColumns(
  lines: readonly (readonly string[])[],
  minWidth: number,
  pad: number,
): string {
  return lines
    .map((cells, row) =>
      cells
        .map((cell, column) =>
          column === cells.length - 1
            ? cell
            : cell + " ".repeat(columnWidth(lines, row, column, minWidth, pad) - width(cell)),
        )
        .join(""),
    )
    .map((line) => `${line}\n`)
    .join("");
}

function columnWidth(
  lines: readonly (readonly string[])[],
  row: number,
  column: number,
  minWidth: number,
  pad: number,
): number {
  const hasColumn = (index: number): boolean => (lines[index]?.length ?? 0) > column + 1;
  let first = row;
  while (hasColumn(first - 1)) first -= 1;
  let widest = minWidth;
  for (let index = first; hasColumn(index); index += 1) {
    widest = Math.max(widest, width(lines[index]?.[column] ?? "") + pad);
  }
  return widest;
}

/**
 * Returns the number of code points, which is what tabwriter counts, regardless of display width.
 */
function width(text: string): number {
  return [...text].length;
}
