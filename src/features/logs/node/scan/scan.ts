/** Searches the files of some tasks, and yields the matching lines in order of time. */
import { failure } from "../../../../lib/errors.ts";
import type { LineFilter } from "../../../../wire/logs.ts";
import { tailBytesMax } from "../../model/limits.ts";
import { formatTimeMs, type LineBatch, type LogLine } from "../../model/task-log.ts";
import { compareText, mergeByTime } from "../merge.ts";
import { type FileRange, readChunks, readChunksBackwards } from "./chunks.ts";
import { type Budget, type ChunkMatcher, createMatcher } from "./matcher.ts";

/** A file's modification time comes from a coarser clock than the times of its lines. */
const modificationSlackMs = 1_000;

export interface ScannedTask {
  readonly id: string;
  readonly createdAtMs: number;
  /** Oldest first. */
  readonly files: readonly FileRange[];
}

export interface ScanRequest {
  readonly tasks: readonly ScannedTask[];
  readonly filter: LineFilter;
}

export async function* scan(request: ScanRequest, budget: Budget): AsyncGenerator<LineBatch> {
  const { filter } = request;
  const match = await createMatcher(filter, budget);
  const tasks = request.tasks
    .map((task) => ({ ...task, files: task.files.filter((file) => mayHaveLines(file, filter)) }))
    .filter((task) => task.files.length > 0 && startOf(task) <= (filter.until ?? "~"));
  if (filter.tail === 0) return;
  if (filter.tail > 0 && !filter.isServiceLog) return yield* readTail(tasks, filter.tail, match);
  const read = (task: ScannedTask) =>
    filter.tail > 0 ? readTail([task], filter.tail, match) : readTask(task, filter.until, match);
  yield* mergeByTime(tasks.map((task) => ({ startsAt: startOf(task), batches: read(task) })));
}

/** Returns false if the file ends before the time that is searched. */
export function mayHaveLines(file: FileRange, { since }: LineFilter): boolean {
  return file.end > file.start && (since === null || endOf(file) >= since);
}

function startOf(task: ScannedTask): string {
  return formatTimeMs(task.createdAtMs);
}

function endOf(file: FileRange): string {
  return formatTimeMs(file.modifiedMs + modificationSlackMs);
}

async function* readTask(
  task: ScannedTask,
  until: string | null,
  match: ChunkMatcher,
): AsyncGenerator<LineBatch> {
  for (const file of task.files) {
    for await (const chunk of readChunks(file)) {
      const { lines, lastTime } = await match(task.id, chunk);
      yield { lines, reached: lastTime };
      if (until !== null && lastTime > until) return;
    }
  }
}

/** Reads the newest files first, until the remaining ones are older than the last `count` lines. */
async function* readTail(
  tasks: readonly ScannedTask[],
  count: number,
  match: ChunkMatcher,
): AsyncGenerator<LineBatch> {
  const files = tasks
    .flatMap(({ id, files }) => files.map((file) => ({ id, file })))
    .sort((a, b) => a.file.modifiedMs - b.file.modifiedMs)
    .reverse();
  let newest: readonly LogLine[] = [];
  const isTooOld = (time: string) =>
    newest.length === count && time !== "" && time < (newest[0]?.time ?? "");
  // The sort is stable, so the earlier lines of a task stay first if their times are equal.
  const prepend = (lines: readonly LogLine[]) => {
    const sorted = [...lines, ...newest].sort((a, b) => compareText(a.time, b.time));
    newest = keepLast(sorted, count);
  };
  for (const { id, file } of files) {
    if (isTooOld(endOf(file))) break;
    const backwards = readChunksBackwards(file);
    let step = await backwards.next();
    try {
      for (; !step.done; step = await backwards.next()) {
        const { lines, firstTime, lastTime } = await match(id, step.value);
        if (lines.length > 0) prepend(lines);
        if (isTooOld(firstTime || lastTime)) break;
      }
    } finally {
      await backwards.return(true);
    }
    if (step.value === false) prepend(await readLastLines(id, file, count, match));
  }
  yield { lines: newest, reached: "" };
}

async function readLastLines(taskId: string, file: FileRange, count: number, match: ChunkMatcher) {
  let last: readonly LogLine[] = [];
  for await (const chunk of readChunks(file)) {
    const { lines } = await match(taskId, chunk);
    if (lines.length > 0) last = keepLast([...last, ...lines], count);
  }
  return last;
}

/** Throws ShoalError("failed-precondition") if the lines take too much memory. */
export function keepLast(lines: readonly LogLine[], count: number): LogLine[] {
  const last = lines.slice(Math.max(0, lines.length - count));
  if (last.reduce((sum, { text }) => sum + text.length, 0) <= tailBytesMax) return last;
  const limit = `${tailBytesMax / 1024 ** 2} MiB`;
  throw failure(
    "failed-precondition",
    `the last ${count} lines exceed ${limit}; use a lower --tail`,
  );
}
