/** Reads the output of release steps while they run, and the last lines of a task that has failed. */
import { type Cli, reportWarning } from "../../../cli/cli.ts";
import { readFrames } from "../../../cli/output/stdcopy.ts";
import { readLines as readStreamLines } from "../../../io/programs/lines.ts";
import { errorMessage } from "../../../lib/errors.ts";
import type { TaskJson } from "../../../specs/engine-types.ts";
import { type LogRecord, logsApiPath } from "../../logs/model/search.ts";
import type { Report } from "./report/events.ts";
import { lastLinesMax } from "./report/summary.ts";

/** The output is a convenience, so a node that does not send it delays a command only this long. */
const readTimeoutMs = 10_000;
const lineLengthMax = 4_096;
const endedStates = ["complete", "failed", "shutdown", "rejected", "orphaned"];

interface Followed {
  readonly label: string;
  readonly stop: AbortController;
  reading: Promise<void>;
  printedCount: number;
  hasEnded: boolean;
}

export class TaskOutput {
  readonly #cli: Cli;
  readonly #tasks = new Map<string, Followed>();
  readonly #report: Report;

  constructor(cli: Cli, report: Report) {
    this.#cli = cli;
    this.#report = report;
  }

  /** Begins to follow a task that runs, or prints the rest of one that has ended. */
  async show({ ID: id, Status: status }: TaskJson, label: string): Promise<void> {
    const hasEnded = endedStates.includes(status.State);
    const hasRun = status.State === "complete" || status.ContainerStatus !== undefined;
    if (status.State !== "running" && !(hasEnded && hasRun)) return;
    const known = this.#tasks.get(id);
    const task = known ?? {
      label,
      stop: new AbortController(),
      reading: Promise.resolve(),
      printedCount: 0,
      hasEnded: false,
    };
    this.#tasks.set(id, task);
    if (!hasEnded && known === undefined) {
      // What a broken stream misses is printed when the task has ended.
      task.reading = this.#print(id, task, task.stop.signal, true).catch(() => {});
    } else if (hasEnded && !task.hasEnded) {
      task.hasEnded = true;
      task.stop.abort();
      await task.reading;
      await this.#print(id, task, AbortSignal.timeout(readTimeoutMs), false).catch((error) =>
        reportWarning(
          this.#cli,
          "output-unavailable",
          `${label}: its output is not available: ${errorMessage(error)}`,
          "",
        ),
      );
    }
  }

  async close(): Promise<void> {
    for (const { stop } of this.#tasks.values()) stop.abort();
    await Promise.all([...this.#tasks.values()].map(({ reading }) => reading));
  }

  async #print(id: string, task: Followed, signal: AbortSignal, follows: boolean): Promise<void> {
    const query = { tail: "all", follow: follows ? "1" : null };
    let count = 0;
    for await (const line of readLines(this.#cli, `/tasks/${id}`, query, signal)) {
      if (++count <= task.printedCount) continue;
      task.printedCount = count;
      this.#report({ kind: "output", label: task.label, line });
    }
  }
}

/** Returns no lines if the task has no output or its node does not answer. */
export async function readLastLines(cli: Cli, taskId: string, service: string): Promise<string[]> {
  const read = async (path: string, query: Record<string, string>, marker: string | null) => {
    const lines: string[] = [];
    for await (const line of readLines(cli, path, query, AbortSignal.timeout(readTimeoutMs))) {
      if (marker === null) lines.push(line);
      else if (line.split(" ", 1)[0]?.includes(marker))
        lines.push(line.slice(line.indexOf(" ") + 1));
    }
    return lines.slice(-lastLinesMax);
  };
  const lines = await read(`/tasks/${taskId}`, { tail: String(lastLinesMax) }, null)
    // The row of a canary is removed at once, but the archive has its lines, which only `since` includes.
    .catch(() =>
      read(
        `/services/${encodeURIComponent(service)}`,
        { tail: "500", details: "1", since: "1" },
        taskId,
      ),
    )
    .catch(() => []);
  return lines.length > 0 ? lines : await searchLastLines(cli, taskId, service);
}

/** Like `shoal logs`, also finds the lines of a service that was removed. Returns none after an error. */
export async function searchLastLines(cli: Cli, task: string, service: string): Promise<string[]> {
  const lines: string[] = [];
  try {
    const input = await cli.engine().stream("GET", logsApiPath, {
      query: { service, task, tail: String(lastLinesMax) },
      signal: AbortSignal.any([AbortSignal.timeout(readTimeoutMs), cli.signal]),
    });
    const texts: string[] = [];
    await readStreamLines(input, (text) => texts.push(text));
    for (const text of texts) {
      const record = JSON.parse(text) as LogRecord;
      if (record.Type === "line") lines.push(record.Text.slice(0, lineLengthMax));
    }
  } catch {
    // The output is a convenience, and an earlier release has no search.
  }
  return lines.slice(-lastLinesMax);
}

async function* readLines(
  cli: Cli,
  path: string,
  query: Record<string, string | null>,
  signal: AbortSignal,
): AsyncIterable<string> {
  const source = await cli.engine().stream("GET", `${path}/logs`, {
    query: { stdout: "1", stderr: "1", ...query },
    signal: AbortSignal.any([signal, cli.signal]),
  });
  let rest = "";
  for await (const { payload } of readFrames(source)) {
    const lines = (rest + payload.toString("utf8")).split(/\r?\n/);
    rest = (lines.pop() ?? "").slice(0, lineLengthMax);
    for (const line of lines) yield line.slice(0, lineLengthMax);
  }
  if (rest !== "") yield rest;
}
