/** Helpers for the generated pages. */

/** Joins a title, a note on where to make changes, and the blocks of a page. */
export function renderPage(title: string, source: string, blocks: readonly string[]): string {
  const note = `<!-- Generated from ${source}. Run "npm run reference" to rewrite this page. -->`;
  return `${[`# ${title}`, note, ...blocks].join("\n\n")}\n`;
}

export function renderTable(header: readonly string[], rows: readonly string[][]): string {
  const renderRow = (cells: readonly string[]) =>
    `|${cells.map((cell) => (cell === "" ? " " : ` ${cell.replaceAll("|", "\\|")} `)).join("|")}|`;
  return [renderRow(header), `|${"---|".repeat(header.length)}`, ...rows.map(renderRow)].join("\n");
}

export const code = (text: string): string => `\`${text}\``;

/** Compares without a locale, so that every host generates the same order. */
export function compareText(a: string, b: string): number {
  const [left = "", right = ""] = [a, b].map((text) => text.replaceAll("`", "").toLowerCase());
  return Number(left > right) - Number(left < right);
}
