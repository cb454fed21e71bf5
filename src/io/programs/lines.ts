/**
 * Splits a stream at line feeds only. In Node.js 24, node:readline also splits at U+2028 and U+2029,
 * which JSON does not escape, so a name with one of them would break its line.
 */
import type { Readable } from "node:stream";

export interface LineLimit {
  readonly lengthMax: number;
  /** Called when an unfinished line exceeds the limit. Its text so far is discarded. */
  readonly onOverflow: () => void;
}

/** Calls `onLine` for each line as it arrives, and for a last one without a line feed. */
export function onLines(stream: Readable, onLine: (line: string) => void, limit?: LineLimit): void {
  let rest = "";
  stream.setEncoding("utf8").on("data", (text: string) => {
    const lines = text.split("\n");
    lines[0] = rest + lines[0];
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(line);
    if (limit === undefined || rest.length <= limit.lengthMax) return;
    rest = "";
    limit.onOverflow();
  });
  stream.once("end", () => rest !== "" && onLine(rest));
}

/** Like `onLines`, but resolves at the end of the stream and rejects if it fails. */
export function readLines(stream: Readable, onLine: (line: string) => void): Promise<void> {
  onLines(stream, onLine);
  return new Promise((resolve, reject) => stream.once("end", resolve).once("error", reject));
}
