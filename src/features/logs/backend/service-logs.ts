/** Serves `docker service logs --since` from the archives, so that it includes removed tasks. */

import type { LogsQuery, TaskLogLine } from "../../../backend/logs.ts";
import { failure } from "../../../lib/errors.ts";
import { withOneOffTasks } from "../../../manager/common/all-tasks.ts";
import type { View } from "../../../store/types.ts";
import { tailLinesMax } from "../model/limits.ts";
import { formatTimeNs, type LoggedTask } from "../model/task-log.ts";
import { type ArchiveConnector, hasArchive } from "./archives.ts";
import { Inbox } from "./inbox.ts";
import { SwarmSearch } from "./swarm-search.ts";

const shownTasksMax = 20_000;

/** The Docker CLI inspects the task of each line and fails without it, so recent ones are remembered. */
export class ShownTasks {
  readonly #tasks = new Map<string, LoggedTask>();

  add(task: LoggedTask): void {
    this.#tasks.delete(task.id);
    this.#tasks.set(task.id, task);
    const [oldest = ""] = this.#tasks.keys();
    if (this.#tasks.size > shownTasksMax) this.#tasks.delete(oldest);
  }

  find(taskId: string): LoggedTask | undefined {
    return this.#tasks.get(taskId);
  }
}

export interface ServiceLogSource {
  readonly view: () => View;
  readonly connect: ArchiveConnector;
  readonly shownTasks: ShownTasks;
  readonly nowMs: number;
  readonly serviceId: string;
  /** Null selects all tasks of the service. */
  readonly taskId: string | null;
  /** The nodes of earlier releases, whose lines the caller reads itself even after their upgrade. */
  readonly outdated: readonly string[];
}

export function usesArchives({ sinceNs, tail }: LogsQuery): boolean {
  return sinceNs !== null && tail <= tailLinesMax;
}

/** Like Docker, it reports missing lines at the end. */
export async function* readArchivedLines(
  { view, connect, shownTasks, nowMs, serviceId, taskId, outdated }: ServiceLogSource,
  query: LogsQuery,
): AsyncIterable<TaskLogLine> {
  const { sinceNs, untilNs, tail, follow, signal } = query;
  const selector = { stack: null, services: [serviceId], taskId, node: null, rights: null };
  const filter = {
    grep: null,
    ignoresCase: false,
    since: sinceNs === null ? null : formatTimeNs(sinceNs),
    until: untilNs === null ? null : formatTimeNs(untilNs),
    streams: (["stdout", "stderr"] as const).filter((stream) => query[stream]),
    tail,
    isServiceLog: true,
  };
  const request = { selector, filter, follow };
  const search = new SwarmSearch({ view, connect, request, nowMs, signal });
  const reasons: string[] = [];
  await search.open();
  for await (const event of search.events()) {
    if (event.kind === "warning" && !follow && runsTask(view(), event.nodeId, serviceId, taskId)) {
      reasons.push(event.message);
    }
    let task: LoggedTask | null = null;
    for (const line of event.kind === "lines" ? event.lines : []) {
      if (task?.id !== line.taskId) {
        task = search.getTask(line);
        shownTasks.add(task);
      }
      // Another service can have this ID as its name.
      if (task.serviceId !== serviceId || outdated.includes(task.nodeId)) continue;
      const { stream, time, attributes } = line;
      const [nodeId, bytes] = [task.nodeId, Buffer.from(line.text)];
      yield { taskId: task.id, serviceId, nodeId, stream, time, line: bytes, attributes };
    }
  }
  if (reasons.length > 0) throw incompleteLogError(reasons);
}

export function incompleteLogError(reasons: readonly string[]): Error {
  const message =
    "incomplete log stream. some logs could not be retrieved for the following reasons";
  return failure("internal", `${message}: ${reasons.join(", ")}`);
}

/** Yields the items of all streams as they arrive. A failure is thrown after the others have ended. */
export async function* interleave<T>(streams: readonly AsyncIterable<T>[]): AsyncIterable<T> {
  const inbox = new Inbox<readonly T[]>();
  let isRead = true;
  const results = Promise.allSettled(
    streams.map(async (stream) => {
      for await (const item of stream) {
        await inbox.put([item]);
        if (!isRead) return;
      }
    }),
  );
  void results.then(() => inbox.put([]));
  try {
    for await (const items of inbox) {
      if (items.length === 0) break;
      yield* items;
    }
  } finally {
    isRead = false;
    inbox.close();
  }
  for (const result of await results) if (result.status === "rejected") throw result.reason;
}

/** An error makes the Docker CLI fail, so a missing node counts only if it has one of the tasks. */
function runsTask(view: View, nodeId: string, serviceId: string, taskId: string | null): boolean {
  const tasks = [...withOneOffTasks(view, serviceId)];
  return (
    hasArchive(view.table("nodes").get(nodeId)) &&
    tasks.some((task) => task.nodeId === nodeId && (taskId === null || task.id === taskId))
  );
}
