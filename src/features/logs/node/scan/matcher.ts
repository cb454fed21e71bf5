/** Finds the lines of a chunk that pass a filter, and decodes as few of the others as possible. */
import { compileLinePattern } from "../../../../patterns/patterns.ts";
import type { LineFilter } from "../../../../wire/logs.ts";
import { findRequiredLiterals } from "../../model/literals.ts";
import { type LogLine, withoutLineEnding } from "../../model/task-log.ts";

const newline = 0x0a;

/** Shares the thread between searches, and ends a search that takes too long. */
export interface Budget {
  isSliceOver(): boolean;
  /** Throws if the search has no time left. */
  nextSlice(): Promise<void>;
}

export interface MatchedChunk {
  readonly lines: LogLine[];
  /** The times of the chunk's first and last records. They are empty if the record is damaged. */
  readonly firstTime: string;
  readonly lastTime: string;
}

export type ChunkMatcher = (taskId: string, chunk: Buffer) => Promise<MatchedChunk>;

export async function createMatcher(filter: LineFilter, budget: Budget): Promise<ChunkMatcher> {
  const { grep, ignoresCase, since, until, streams } = filter;
  const matches = grep === null ? null : await compileLinePattern(grep, ignoresCase);
  const literals = grep === null ? null : findRequiredLiterals(grep);
  // An alternation of plain texts cannot backtrack further than their length.
  const source = literals?.map((text) => text.replace(/\W/g, "\\$&")).join("|");
  const candidates = source === undefined ? null : new RegExp(source, ignoresCase ? "gi" : "g");
  const isBefore = (time: string) => since !== null && time !== "" && time < since;
  const isAfter = (time: string) => until !== null && time > until;
  const passes = (line: LogLine) =>
    streams.includes(line.stream) &&
    !isBefore(line.time) &&
    !isAfter(line.time) &&
    (matches === null || matches(withoutLineEnding(line.text)));
  return async (taskId, chunk) => {
    if (budget.isSliceOver()) await budget.nextSlice();
    const decodeAt = (start: number) => decode(taskId, chunk, start);
    const firstTime = decodeAt(0)?.time ?? "";
    const lastTime = decodeAt(chunk.lastIndexOf(newline, -2) + 1)?.time ?? "";
    const lines: LogLine[] = [];
    if (isBefore(lastTime) || isAfter(firstTime)) return { lines, firstTime, lastTime };
    const text = candidates === null ? "" : chunk.toString("latin1");
    for (let start = 0; start < chunk.length; start = chunk.indexOf(newline, start) + 1) {
      if (candidates !== null) {
        candidates.lastIndex = start;
        const found = candidates.exec(text);
        if (found === null) break;
        start = text.lastIndexOf("\n", found.index) + 1;
      }
      const line = decodeAt(start);
      if (line !== null && passes(line)) lines.push(line);
      if (matches !== null && budget.isSliceOver()) await budget.nextSlice();
    }
    return { lines, firstTime, lastTime };
  };
}

/** Returns null for what is not a record. A power cut can leave zeros or a part of a line. */
function decode(taskId: string, chunk: Buffer, start: number): LogLine | null {
  let record: { log?: unknown; stream?: unknown; time?: unknown; attrs?: LogLine["attributes"] };
  try {
    record = JSON.parse(chunk.toString("utf8", start, chunk.indexOf(newline, start)));
  } catch (error) {
    if (error instanceof SyntaxError) return null;
    throw error;
  }
  if (typeof record?.log !== "string" || typeof record.time !== "string") return null;
  const { log: text, time, attrs: attributes } = record;
  return {
    taskId,
    time: time.length === 30 ? time : `${time.slice(0, 19)}.${time.slice(20, -1).padEnd(9, "0")}Z`,
    stream: record.stream === "stderr" ? "stderr" : "stdout",
    text,
    attributes,
  };
}
