/** Formats the flag list for help output, wrapped to 80 columns as in pflag. */
import type { FlagSpec } from "./flag.ts";

const helpColumns = 80;
const kindLabels: Readonly<Record<string, string>> = {
  float: "float",
  bool: "",
  "long-duration": "duration",
};

/** Formats one entry per flag, sorted by name, with the descriptions aligned in one column. */
export function flagHelp(flags: readonly FlagSpec[]): string {
  const rows = [...flags]
    .sort((a, b) => a.name.localeCompare(b.name))
    .map((flag) => {
      const kind = flag.shown ?? kindLabels[flag.kind] ?? flag.kind;
      const dashes = flag.short === undefined ? "    " : `-${flag.short}, `;
      const quoted = flag.kind === "string" && flag.default !== undefined;
      const defaultSuffix =
        flag.default === undefined
          ? ""
          : ` (default ${quoted ? `"${flag.default}"` : flag.default})`;
      const left = `  ${dashes}--${flag.name}${kind === "" ? "" : ` ${kind}`}`;
      return { left, text: `${flag.help}${defaultSuffix}` };
    });
  const column = Math.max(...rows.map((row) => row.left.length)) + 3;
  return rows
    .map(({ left, text }) => {
      const lines = wrap(text, Math.max(24, helpColumns - column));
      return lines
        .map((line, index) => `${(index === 0 ? left : "").padEnd(column)}${line}`)
        .join("\n");
    })
    .join("\n");
}

function wrap(text: string, width: number): string[] {
  const lines: string[] = [];
  let line = "";
  for (const word of text.split(" ")) {
    if (line !== "" && line.length + 1 + word.length > width) {
      lines.push(line);
      line = word;
    } else {
      line = line === "" ? word : `${line} ${word}`;
    }
  }
  return [...lines, line];
}
