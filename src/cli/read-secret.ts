/** Reads a secret from the terminal without echoing it, or from the first line of piped input. */
import { createInterface } from "node:readline";
import { Writable } from "node:stream";
import type { Cli } from "./cli.ts";

/** Returns the line, or an empty string if the input is empty. */
export async function readSecret(cli: Cli, prompt: string): Promise<string> {
  const input = cli.input();
  const isTerminal = input.isTTY === true;
  if (isTerminal) cli.err.write(prompt);
  // Readline disables the terminal's echo and echoes the input itself, so discard its output.
  const discard = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({
    input,
    output: discard,
    terminal: isTerminal,
    signal: cli.signal,
  });
  try {
    for await (const line of lines) return line.trim();
    return "";
  } finally {
    lines.close();
    if (isTerminal) cli.err.write("\n");
  }
}
