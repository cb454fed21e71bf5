/** Tables as Go's tabwriter lays them out for docker: columns at least 10 wide, 3 spaces between. */
import { escapeValues } from "./escape.ts";

const columnWidthMin = 10;
const padding = 3;

/** The lines of a table; every row has as many cells as the header. The last cell is not padded. */
export function renderTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  minimum: number = columnWidthMin,
): string {
  return renderColumns([header, ...rows], minimum, padding);
}

/** Least room for the last column beside the others. */
const lastColumnMin = 20;

/** As `renderTable`, with the last column's texts broken between words so that no line is longer than `columns`; null: no limit. */
export function renderFitted(
  header: readonly string[],
  given: readonly (readonly string[])[],
  columns: number | null,
): string {
  const rows = escapeValues(given);
  const before = [header, ...rows].map((cells) => cells.slice(0, -1));
  const taken = header
    .slice(0, -1)
    .map((_, at) =>
      Math.max(columnWidthMin, ...before.map((row) => width(row[at] ?? "") + padding)),
    )
    .reduce((sum, one) => sum + one, 0);
  const room = (columns ?? Number.POSITIVE_INFINITY) - taken;
  if (room < lastColumnMin) return renderTable(header, rows);
  const broken = rows.flatMap((row) => {
    const [first = "", ...more] = linesOf(row.at(-1) ?? "", room);
    const empty = row.slice(0, -1).map(() => "");
    return [[...row.slice(0, -1), first], ...more.map((line) => [...empty, line])];
  });
  return renderTable(header, broken);
}

/** Lines of whole words; a word that is longer than a line has one to itself. */
function linesOf(text: string, length: number): readonly string[] {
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

/** Cells in aligned columns, each within one line. */
export function renderColumns(
  lines: readonly (readonly string[])[],
  minimum: number,
  pad: number,
): string {
  return alignColumns(escapeValues(lines), minimum, pad);
}

/**
 * Aligns cells that are escaped already. As in tabwriter a column is made of the lines that follow each other and have it:
 * a line with fewer cells ends the columns beyond.
 */
export function alignColumns(
  lines: readonly (readonly string[])[],
  minimum: number,
  pad: number,
): string {
  return lines
    .map((cells, row) =>
      cells
        .map((cell, column) =>
          column === cells.length - 1
            ? cell
            : cell + " ".repeat(columnWidth(lines, row, column, minimum, pad) - width(cell)),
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
  minimum: number,
  pad: number,
): number {
  const has = (at: number): boolean => (lines[at]?.length ?? 0) > column + 1;
  let first = row;
  while (has(first - 1)) first -= 1;
  let widest = minimum;
  for (let at = first; has(at); at += 1) {
    widest = Math.max(widest, width(lines[at]?.[column] ?? "") + pad);
  }
  return widest;
}

/** Code points: tabwriter counts those, whatever the terminal shows. */
function width(text: string): number {
  return [...text].length;
}
