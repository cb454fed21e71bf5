/** Parses the response of a log search, and keeps its newest lines within a limit. */
import type { LogLineRecord, LogRecord } from "../../features/logs/model/search.ts";
import { stripEscapes } from "./log-lines.ts";
import type { LogPosition } from "./log-paging.ts";

/**
 * @limit Dashboard: Lines on the logs page. At most 1,048,576 characters. The newest are shown,
 * with a link to earlier ones.
 */
export const keptLinesMax = 1_000;
const keptCharactersMax = 1024 * 1024;
const warningsMax = 20;

export interface FoundLine extends LogLineRecord {
  /** Unique within one search. */
  readonly key: number;
}

export class LogResults {
  readonly #decoder = new TextDecoder();
  #partialRecord = "";
  /** In time order. */
  lines: readonly FoundLine[] = [];
  /** The number of lines that have arrived, including those that were dropped. */
  receivedLines = 0;
  readonly warnings: Set<string> = new Set();
  /** False if the response has not ended, or was interrupted. */
  isComplete = false;
  /** Null for the newest page. */
  readonly end: LogPosition | null;
  /** The last lines with the time of `end`, which belong to later pages unless more follow. */
  readonly #withheld: LogLineRecord[] = [];

  constructor(end: LogPosition | null = null) {
    this.end = end;
  }

  push(chunk: Uint8Array): void {
    const texts = (this.#partialRecord + this.#decoder.decode(chunk, { stream: true })).split("\n");
    this.#partialRecord = texts.pop() ?? "";
    const lines = [...this.lines];
    const add = (line: LogLineRecord) =>
      lines.push({ ...line, Text: stripEscapes(line.Text), key: this.receivedLines++ });
    for (const text of texts.filter((text) => text !== "")) {
      const record = JSON.parse(text) as LogRecord;
      if (record.Type === "line") {
        if (record.Time === this.end?.time) this.#withheld.push(record);
        else add(record);
      } else if (record.Type === "warning") {
        if (this.warnings.size < warningsMax) this.warnings.add(record.Message);
      } else if (record.Type === "end") {
        this.isComplete = true;
        if (record.Truncated !== "") this.warnings.add(record.Truncated);
      }
    }
    this.#withheld.splice(0, this.#withheld.length - (this.end?.shown ?? 0)).forEach(add);
    this.lines = selectNewest(lines);
  }
}

function selectNewest(lines: FoundLine[]): FoundLine[] {
  // While a log is followed, the lines of different nodes can arrive out of order.
  lines.sort((a, b) => (a.Time < b.Time ? -1 : a.Time > b.Time ? 1 : 0));
  const newest = lines.slice(-keptLinesMax);
  let characters = 0;
  const lastDropped = newest.findLastIndex(({ Text }) => {
    characters += Text.length;
    return characters > keptCharactersMax;
  });
  return newest.slice(lastDropped + 1);
}
