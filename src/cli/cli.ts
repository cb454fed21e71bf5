/** The dependencies of a command: the engine, the terminal, the environment. Handed in, so that a test can give its own. */
import type { Readable, Writable } from "node:stream";
import type { EngineClient } from "./client.ts";
import { escapeLine, escapeText, templateColours } from "./output/escape.ts";

export interface Terminal {
  readonly out: Writable & {
    readonly isTTY?: boolean;
    readonly columns?: number | undefined;
    readonly rows?: number | undefined;
  };
  readonly err: Writable;
  /** Opened at the first call: that takes Node as long as a tenth of a short command. */
  input(): Readable & { readonly isTTY?: boolean; setRawMode?(raw: boolean): unknown };
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Milliseconds since the epoch. */
  now(): number;
}
/** An output that escapes control characters other than line feeds and tabs. */
export interface TextOutput {
  write(text: string): void;
}
export interface Cli extends Omit<Terminal, "out" | "err"> {
  readonly out: TextOutput & Pick<Terminal["out"], "isTTY" | "columns" | "rows">;
  readonly err: TextOutput;
  /** The streams without escaping, for container logs and for moving the cursor. */
  readonly raw: Pick<Terminal, "out" | "err">;
  /** Connected on first use. Throws `invalid` when the daemon's address is not one. */
  engine(): EngineClient;
  /** Whether the command line selects a daemon with `--host`. */
  hasHostFlag?(): boolean;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
}

/** Width of the terminal; null where the output is none, and lines may be of any length. */
export function columnsOf({ out }: Cli): number | null {
  return out.isTTY === true ? (out.columns ?? null) : null;
}

/** The outputs of a command that was called with `words`. */
export function outputsOf(
  { out, err }: Terminal,
  words: readonly string[],
): Pick<Cli, "out" | "err" | "raw"> {
  const colours = templateColours(words);
  return {
    out: {
      write: (text) => void out.write(escapeText(text, colours)),
      isTTY: out.isTTY === true,
      get columns() {
        return out.columns;
      },
      get rows() {
        return out.rows;
      },
    },
    err: { write: (text) => void err.write(escapeText(text, colours)) },
    raw: { out, err },
  };
}

/** Writes one line to the output. Line feeds at its start and end make empty lines, and others are escaped. */
export function say(cli: Pick<Cli, "out">, line: string): void {
  const [, before, text = "", after] = /^(\n?)(.*?)(\n?)$/s.exec(line) ?? [];
  cli.out.write(`${before}${escapeLine(text)}${after}\n`);
}
/** Writes text that may have several lines to the output, and ends its last line. */
export function sayLines(cli: Pick<Cli, "out">, text: string): void {
  cli.out.write(`${text}\n`);
}
/** Writes a message to the error output. It may have several lines. */
export function warn(cli: Pick<Cli, "err">, message: string): void {
  cli.err.write(`${message}\n`);
}
