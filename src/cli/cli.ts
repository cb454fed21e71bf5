/**
 * The dependencies of a command: the engine client, the terminal and the environment. They are
 * injected so that tests can replace them.
 */

import type { Agent } from "node:http";
import type { Readable, Writable } from "node:stream";
import type { BuildEvent } from "../features/builds/model/progress.ts";
import { type Advice, type Message, toAdvice } from "../lib/advice.ts";
import type { CauseCode } from "../lib/cause-codes.ts";
import type { EngineClient } from "./client.ts";
import { escapeLine, escapeText, templateColors } from "./output/escape.ts";

export interface Terminal {
  readonly out: Writable & {
    readonly isTTY?: boolean;
    readonly columns?: number | undefined;
    readonly rows?: number | undefined;
  };
  readonly err: Writable;
  /**
   * Returns stdin. It is opened lazily, because opening it takes about a tenth of a short command's
   * run time.
   */
  input(): Readable & { readonly isTTY?: boolean; setRawMode?(raw: boolean): unknown };
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Milliseconds since the epoch. */
  now(): number;
  /** Keeps the command running if its terminal or its reader goes away. Its output is then lost. */
  outliveTerminal?(): void;
  /** Keeps the command running if the reader of a pipe goes away. Its output is then lost. */
  outliveReader?(): void;
  /** Passes SIGINT, SIGTERM and SIGQUIT to `handler` instead of ending the command. Returns a function that undoes it. */
  handleSignals?(handler: (signal: string) => void): () => void;
  /** Replaces the connections to the daemon. The simulator has no sockets. */
  readonly agent?: Agent;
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
  /**
   * Returns the client, which is created on first use. Throws `invalid` if the daemon address is
   * malformed.
   */
  engine(): EngineClient;
  /** Whether the command line selects a daemon with `--host` or `--context`. */
  hasHostFlag?(): boolean;
  /** Returns the name of the selected Docker context, or null for the default one. */
  selectedContext?(): string | null;
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal;
  /** The words of the command line after `shoal`. */
  readonly args?: readonly string[];
  readonly listener?: Listener;
}
/** Receives the warnings and the builds of a command that presents them itself. */
export interface Listener {
  /** False if a program reads the result, so that no question may be asked. */
  readonly mayAsk: boolean;
  /** If true, a build prints nothing. */
  readonly showsBuilds: boolean;
  /** `line` is the warning in plain output. */
  warn(warning: Advice, line: string): void;
  build(event: BuildEvent): void;
  /** Leaves the terminal to a question until the result is called. */
  pause(): () => void;
}

/** Some CI systems give their jobs a terminal at which nobody sits. */
export function isPipeline({ env }: Pick<Cli, "env">): boolean {
  return !/^(|0|false)$/i.test(env["CI"] ?? "");
}

/**
 * Returns the terminal width, or null if stdout is not a terminal and lines may have any length.
 */
export function terminalWidth({ out }: Cli): number | null {
  return out.isTTY === true ? (out.columns ?? null) : null;
}

/** Creates the output streams for a command that was invoked with `args`. */
export function createOutputs(
  { out, err }: Terminal,
  args: readonly string[],
): Pick<Cli, "out" | "err" | "raw"> {
  const colors = templateColors(args);
  return {
    out: {
      write: (text) => void out.write(escapeText(text, colors)),
      isTTY: out.isTTY === true,
      get columns() {
        return out.columns;
      },
      get rows() {
        return out.rows;
      },
    },
    err: { write: (text) => void err.write(escapeText(text, colors)) },
    raw: { out, err },
  };
}

/**
 * Writes one line to stdout. A leading or trailing line feed produces an empty line, and any other
 * line feed is escaped.
 */
export function printLine(cli: Pick<Cli, "out">, line: string): void {
  const [, before, text = "", after] = /^(\n?)(.*?)(\n?)$/s.exec(line) ?? [];
  cli.out.write(`${before}${escapeLine(text)}${after}\n`);
}
/** Writes multi-line text to stdout, followed by a line feed. */
export function printLines(cli: Pick<Cli, "out">, text: string): void {
  cli.out.write(`${text}\n`);
}
/** Writes a message, which may have several lines, to stderr. */
export function warn(cli: Pick<Cli, "err">, message: string): void {
  cli.err.write(`${message}\n`);
}
/** Writes a warning that `--format json` lists too. `code` applies unless the message has its own. */
export function reportWarning(
  cli: Pick<Cli, "err" | "listener">,
  code: CauseCode,
  message: Message,
  prefix = "WARNING: ",
): void {
  const advice = toAdvice(message);
  const line = prefix + escapeLine(advice.text);
  if (cli.listener === undefined) warn(cli, line);
  else cli.listener.warn({ ...advice, code: advice.code ?? code }, line);
}
