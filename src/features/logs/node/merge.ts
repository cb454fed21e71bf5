/** Merges streams of lines by time: the tasks of a node, and the nodes of a swarm. */
import type { LineBatch, LogLine } from "../model/task-log.ts";

/** Lines wait for a later time only up to this number, because a clock can be set back. */
const waitingLinesMax = 50_000;
const endOfTime = "~";

export interface LineSource {
  /** The source is first read when the merge reaches this time. */
  readonly startsAt: string;
  readonly batches: AsyncIterator<LineBatch>;
}

interface Entry {
  /** The latest time in the source so far. Sorting by it keeps the order within a source. */
  readonly key: string;
  readonly line: LogLine;
  readonly cursor: Cursor;
}

interface Cursor {
  readonly batches: AsyncIterator<LineBatch>;
  readonly waiting: Entry[];
  key: string;
  reached: string;
}

/** Yields a batch after each read. A line that several sources have appears once. */
export async function* mergeByTime(sources: readonly LineSource[]): AsyncGenerator<LineBatch> {
  const unread = sources
    .map(({ startsAt, batches }): Cursor => ({ batches, waiting: [], key: "", reached: startsAt }))
    .sort((a, b) => compareText(b.reached, a.reached));
  let open: Cursor[] = [];
  const findEarliest = () =>
    open.reduce((a, b) => (a === undefined || b.reached <= a.reached ? b : a), unread.at(-1));
  try {
    for (let cursor = findEarliest(); cursor !== undefined;) {
      if (cursor === unread.at(-1)) open.push(...unread.splice(-1));
      await advance(cursor);
      const next = findEarliest();
      const reached = next?.reached ?? endOfTime;
      const isOverfull = cursor.waiting.length > waitingLinesMax;
      const entries = open.flatMap((one) => take(one, reached, isOverfull && one === cursor));
      open = open.filter((one) => one.reached !== endOfTime || one.waiting.length > 0);
      entries.sort((a, b) => compareText(a.key, b.key));
      yield { lines: withoutDuplicates(entries), reached: reached === endOfTime ? "" : reached };
      cursor = reached === endOfTime ? undefined : next;
    }
  } finally {
    for (const { batches } of open) await batches.return?.();
  }
}

export function compareText(a: string, b: string): number {
  return a < b ? -1 : Number(a > b);
}

async function advance(cursor: Cursor): Promise<void> {
  const result = await cursor.batches.next();
  const { lines, reached } = result.done ? { lines: [], reached: endOfTime } : result.value;
  for (const line of lines) {
    if (line.time > cursor.key) cursor.key = line.time;
    cursor.waiting.push({ key: cursor.key, line, cursor });
  }
  for (const time of [cursor.key, reached]) if (time > cursor.reached) cursor.reached = time;
}

/** Lines at the time `reached` stay, so that all lines of one time are in the same batch. */
function take({ waiting }: Cursor, reached: string, takesAll: boolean): Entry[] {
  const count = takesAll ? -1 : waiting.findIndex(({ key }) => key >= reached);
  return waiting.splice(0, count < 0 ? waiting.length : count);
}

function withoutDuplicates(entries: readonly Entry[]): LogLine[] {
  const lines: LogLine[] = [];
  for (let start = 0, end = 0; start < entries.length; start = end) {
    while (entries[end]?.key === entries[start]?.key) end++;
    const group = entries.slice(start, end);
    const hasOneSource = group[0]?.cursor === group.at(-1)?.cursor;
    for (const { line } of hasOneSource ? group : unite(group)) lines.push(line);
  }
  return lines;
}

/** A task can repeat a line at one time, so a line appears as often as in the source with the most. */
function unite(group: readonly Entry[]): readonly Entry[] {
  const sizes = new Map<Cursor, number>();
  for (const { cursor } of group) sizes.set(cursor, (sizes.get(cursor) ?? 0) + 1);
  // The most complete source determines the order.
  const sorted = group.toSorted((a, b) => (sizes.get(b.cursor) ?? 0) - (sizes.get(a.cursor) ?? 0));
  const seen = new Map<string, { cursor: Cursor; count: number; shown: number }>();
  return sorted.filter(({ line, cursor }) => {
    const identity = `${line.taskId} ${line.time} ${line.stream} ${line.text}`;
    const { cursor: last, count, shown } = seen.get(identity) ?? { cursor, count: 0, shown: 0 };
    const inSource = last === cursor ? count + 1 : 1;
    seen.set(identity, { cursor, count: inSource, shown: Math.max(shown, inSource) });
    return inSource > shown;
  });
}
