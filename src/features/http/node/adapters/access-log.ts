/** Serves this node's access log to the manager that runs `shoal http logs`. */
import { stat } from "node:fs/promises";
import { dirname } from "node:path";
import { readJsonFileLog } from "../../../../engine/adapters/containers/logs/json-file-log.ts";
import type { ContainerLogLine } from "../../../../engine/containers/logs.ts";
import { parseTimestampNs } from "../../../../engine/rfc3339.ts";
import { errorMessage } from "../../../../lib/errors.ts";
import {
  compileLogScope,
  type NodeLogQuery,
  type NodeLogRecord,
  readNodeLogQuery,
} from "../../model/access-log.ts";
import { compileLogFilters } from "../../model/log-filter.ts";
import type { AccessLogEntry } from "../../model/proxy.ts";
import { applyHopToLog } from "../hop.ts";

/** The search for the last records reads this many times more lines in each round. */
const searchGrowth = 16;
const decoder = new TextDecoder();

/** Yields one JSON text for each record. The file is read in chunks, so other work runs in between. */
export async function* serveAccessLog(
  path: string,
  search: URLSearchParams,
  signal: AbortSignal,
): AsyncIterable<string> {
  try {
    const query = readNodeLogQuery(search);
    // The directory is created with the first proxy. A manager that follows the log asks again.
    if (!(await exists(dirname(path)))) return;
    const select = createSelector(query);
    const start = query.tail > 0 ? await findTailStart(path, query, select, signal) : null;
    let skippedCount = start?.skippedCount ?? 0;
    for await (const line of readJsonFileLog(path, {
      follow: query.follow ? new Promise(() => {}) : null,
      stdout: true,
      stderr: true,
      tail: query.tail === 0 ? 0 : -1,
      sinceNs: start === null ? query.sinceNs : parseTimestampNs(start.time),
      untilNs: query.untilNs ?? null,
      signal,
    })) {
      const record = select(line);
      if (record !== null && skippedCount-- <= 0) yield `${JSON.stringify(record)}\n`;
    }
  } catch (error) {
    yield `${JSON.stringify({ Error: errorMessage(error) })}\n`;
  }
}

type Selector = (line: ContainerLogLine) => NodeLogRecord | null;

function createSelector({ isProxy, filters = {}, ...scope }: NodeLogQuery): Selector {
  const matches = compileLogFilters(filters);
  const isInScope = compileLogScope(scope);
  return ({ stream, time: Time, line }) => {
    const text = decoder.decode(line).trimEnd();
    // HAProxy also writes some of its own messages to stdout.
    const isRequest = stream === "stdout" && text.startsWith("{");
    if (isProxy) return isRequest ? null : { Time, Message: text };
    const Request = isRequest ? parseEntry(text) : null;
    if (Request === null || !isInScope(Request)) return null;
    return matches(Request) ? { Time, Request } : null;
  };
}

/** Returns null for a line that was cut off. */
export function parseEntry(text: string): AccessLogEntry | null {
  try {
    const {
      hop,
      id: _,
      stack,
      ...fields
    } = JSON.parse(text) as AccessLogEntry & { hop?: string; id?: string };
    const entry = stack && stack !== "-" ? { ...fields, stack } : fields;
    // The lines of earlier releases are complete.
    return hop === undefined ? entry : applyHopToLog(entry, hop);
  } catch {
    return null;
  }
}

/**
 * Returns the time of the first of the last `tail` records, and the number of earlier records with
 * that time. Returns null if the log has fewer. The reader's own `tail` counts unselected lines too.
 */
async function findTailStart(
  path: string,
  { tail, sinceNs, untilNs }: NodeLogQuery,
  select: Selector,
  signal: AbortSignal,
): Promise<{ readonly time: string; readonly skippedCount: number } | null> {
  const query = {
    follow: null,
    stdout: true,
    stderr: true,
    sinceNs,
    untilNs: untilNs ?? null,
    signal,
  };
  // The end of the log says nothing about a range that has ended before it.
  for (let linesMax = untilNs === undefined ? 2 * tail + 1_000 : -1; ; linesMax *= searchGrowth) {
    const last: { time: string; skippedCount: number }[] = [];
    let [lineCount, count] = [0, 0];
    for await (const line of readJsonFileLog(path, { ...query, tail: linesMax })) {
      lineCount++;
      if (select(line) === null) continue;
      const previous = last[(count + tail - 1) % tail];
      const skippedCount = previous?.time === line.time ? previous.skippedCount + 1 : 0;
      last[count++ % tail] = { time: line.time, skippedCount };
    }
    if (count >= tail) return last[count % tail] ?? null;
    if (linesMax < 0 || lineCount < linesMax) return null;
  }
}

function exists(path: string): Promise<boolean> {
  return stat(path).then(
    () => true,
    (error: NodeJS.ErrnoException) => (error.code === "ENOENT" ? false : Promise.reject(error)),
  );
}
