/** Formats the flag list for help output, wrapped to 80 columns as in pflag. */
import { type FlagSpec, listCurrent } from "./flag.ts";

const helpColumns = 80;
const kindLabels: Readonly<Record<string, string>> = {
  float: "float",
  bool: "",
  "long-duration": "duration",
};

/** Formats one entry per flag, sorted by name, with the descriptions aligned in one column. */
export function flagHelp(flags: readonly FlagSpec[]): string {
  const rows = listCurrent(flags)
    .sort((a, b) => a.name.localeCompare(b.name))
    .map(describeFlag)
    .map(({ syntax, text }) => ({ left: `  ${syntax}`, text }));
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

/** Returns the two columns of a flag. The syntax is indented if the flag has no short form. */
export function describeFlag(flag: FlagSpec): { syntax: string; text: string } {
  const kind = flag.shown ?? kindLabels[flag.kind] ?? flag.kind;
  const dashes = flag.short === undefined ? "    " : `-${flag.short}, `;
  const shownDefault = flag.kind === "string" ? `"${flag.default}"` : flag.default;
  return {
    syntax: `${dashes}--${flag.name}${kind === "" ? "" : ` ${kind}`}`,
    text: flag.default === undefined ? flag.help : `${flag.help} (default ${shownDefault})`,
  };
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
