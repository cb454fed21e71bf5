/** Records a command in a pseudo-terminal, and draws the recording as an animated SVG. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import xterm from "@xterm/xterm";

export interface Recording {
  readonly columns: number;
  readonly rows: number;
  /** The output, with its time in seconds. */
  readonly chunks: readonly (readonly [number, string])[];
  readonly exitCode: number | null;
}

export interface RecordOptions {
  readonly cwd: string;
  readonly env: Readonly<Record<string, string | undefined>>;
  readonly columns: number;
  readonly rows: number;
  /** Ctrl-C is pressed once the output has this text. */
  readonly interruptAt?: string;
}

const commandMsMax = 300_000;
const frameSeconds = 0.2;
const holdSeconds = 6;
const [cellWidth, cellHeight, margin] = [8.43, 19, 16];
/** The first eight colors of a terminal. */
const palette = [
  "#484f58",
  "#ff7b72",
  "#3fb950",
  "#d29922",
  "#58a6ff",
  "#bc8cff",
  "#39c5cf",
  "#e6edf3",
];

/** The recording begins with a prompt and the command. */
export async function record(command: string, options: RecordOptions): Promise<Recording> {
  const { cwd, env, columns, rows } = options;
  let { interruptAt } = options;
  const line = `stty cols ${columns} rows ${rows}; exec ${command}`;
  const child = spawn("script", ["-qefc", line, "/dev/null"], {
    cwd,
    env: { ...process.env, TERM: "xterm-256color", LANG: "C.UTF-8", CI: "", NO_COLOR: "", ...env },
    timeout: commandMsMax,
  });
  const startedAt = performance.now();
  const chunks: [number, string][] = [[0, `$ ${command}\r\n`]];
  child.stdout.setEncoding("utf8").on("data", (text: string) => {
    chunks.push([(performance.now() - startedAt) / 1000, text]);
    if (interruptAt === undefined || !text.includes(interruptAt)) return;
    interruptAt = undefined;
    child.stdin.write("\x03");
  });
  const [exitCode] = await once(child, "close");
  return { columns, rows, chunks, exitCode };
}

/** Each row is drawn once for the whole time in which it does not change. */
export async function toSvg({ columns, rows, chunks }: Recording): Promise<string> {
  const terminal = new xterm.Terminal({ cols: columns, rows });
  const lastSeconds = (chunks.at(-1)?.[0] ?? 0) + frameSeconds;
  const totalSeconds = lastSeconds + holdSeconds;
  const spans: { row: number; markup: string; from: number; to: number }[] = [];
  for (let at = 0; at <= lastSeconds; at += frameSeconds) {
    const texts = chunks.flatMap(([time, text]) =>
      time > at - frameSeconds && time <= at ? text : [],
    );
    await new Promise<void>((resolve) => terminal.write(texts.join(""), resolve));
    const { active } = terminal.buffer;
    for (let row = 0; row < rows; row++) {
      const markup = drawLine(active.getLine(active.baseY + row));
      const last = spans.findLast((span) => span.row === row);
      if (last?.markup === markup) continue;
      if (last !== undefined) last.to = at;
      spans.push({ row, markup, from: at, to: totalSeconds });
    }
  }
  terminal.dispose();
  const visible = spans.filter(({ markup }) => markup !== "");
  const texts = visible.map(({ row, markup, from, to }) => {
    const times = [0, from, to].map((time) => (time / totalSeconds).toFixed(4)).join(";");
    const animation = `<animate attributeName="opacity" values="0;1;0" keyTimes="${times}" calcMode="discrete" dur="${totalSeconds.toFixed(1)}s" repeatCount="indefinite"/>`;
    // A viewer without animations shows the last screen.
    return `<text y="${margin + (row + 0.75) * cellHeight}" opacity="${Number(to === totalSeconds)}">${markup}${animation}</text>`;
  });
  const width = Math.ceil(columns * cellWidth + 2 * margin);
  const height = (Math.max(...visible.map(({ row }) => row)) + 1) * cellHeight + 2 * margin;
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}" font-family="ui-monospace,Menlo,Consolas,'DejaVu Sans Mono',monospace" font-size="14" fill="${palette[7]}">
<rect width="100%" height="100%" rx="8" fill="#0d1117"/>
${texts.join("\n")}
</svg>
`;
}

function drawLine(line: xterm.IBufferLine | undefined): string {
  const runs: { column: number; style: string; text: string }[] = [];
  for (let column = 0; column < (line?.length ?? 0); column++) {
    const cell = line?.getCell(column);
    const color = cell?.isDim() ? "#8b949e" : cell?.isFgPalette() && palette[cell.getFgColor()];
    const style = `${color ? ` fill="${color}"` : ""}${cell?.isBold() ? ' font-weight="bold"' : ""}`;
    const [last, text] = [runs.at(-1), cell?.getChars() || " "];
    if (last?.style === style) last.text += text;
    else runs.push({ column, style, text });
  }
  return runs
    .filter(({ text }) => text.trim() !== "")
    .map(({ column, style, text }) => {
      const escaped = text.trimEnd().replaceAll("&", "&amp;").replaceAll("<", "&lt;");
      // Browsers collapse ordinary spaces.
      return `<tspan x="${(margin + column * cellWidth).toFixed(1)}"${style}>${escaped.replaceAll(" ", "\u00a0")}</tspan>`;
    })
    .join("");
}
