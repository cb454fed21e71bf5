/** Reads files and runs tools that may be missing on a host. */

import { readdirSync, readFileSync } from "node:fs";
import { execute, toolEnvironment } from "../programs/execute.ts";

const toolTimeoutMs = 10_000;
const toolOutputBytesMax = 64 * 1024 * 1024;

/**
 * Returns the result of `read`, or null if a system call fails, for example because a file is
 * missing or a process has exited.
 */
export function tryRead<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === undefined) throw error;
    return null;
  }
}

export const readText = (path: string): string | null => tryRead(() => readFileSync(path, "utf8"));
export const readDirectoryNames = (path: string): readonly string[] =>
  tryRead(() => readdirSync(path)) ?? [];

/** Returns the rows of a table in /proc, without its heading. */
export function readTable(path: string): readonly (readonly string[])[] {
  const lines = (readText(path) ?? "").trim().split("\n");
  return lines.slice(1).map((line) => line.trim().split(/\s+/));
}

/** Returns the tool's output, or null if it is not installed or fails. */
export async function toolOutput(tool: string, ...args: string[]): Promise<string | null> {
  const { problem, stdout } = await execute(tool, args, {
    env: toolEnvironment(),
    timeoutMs: toolTimeoutMs,
    outputBytesMax: toolOutputBytesMax,
  });
  return problem === null ? stdout : null;
}
