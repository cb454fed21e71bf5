/**
 * Collects service and task logs from every node that runs a task, and merges the lines as they
 * arrive.
 */

import type { LogsQuery, TaskLogLine } from "../../backend/logs.ts";
import { parseTimestampNs } from "../../engine/rfc3339.ts";
import { createConnector, hasArchive, listNodes } from "../../features/logs/backend/archives.ts";
import {
  incompleteLogError,
  interleave,
  readArchivedLines,
  ShownTasks,
  usesArchives,
} from "../../features/logs/backend/service-logs.ts";
import { readLogs } from "../../io/cluster/client.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import { withOneOffTasks } from "../../manager/common/all-tasks.ts";
import type { Manager } from "../../manager/manager.ts";
import { dialNode } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";

/** The maximum number of lines that are buffered for a slow reader. */
const bufferedLinesMax = 4_096;
/** The delay before reconnecting to an unreachable node while a log is followed. */
const retryDelayMs = 1_000;

/** The part of a manager that is needed to look up tasks and nodes. */
type ManagerStore = Pick<Manager, "store">;

export interface SwarmLogs {
  serviceLogs(
    manager: ManagerStore,
    serviceId: string,
    query: LogsQuery,
  ): AsyncIterable<TaskLogLine>;
  taskLogs(manager: ManagerStore, taskId: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
}

/** Creates a log reader that uses cluster connections, authenticated as this node. */
export function createSwarmLogs(
  swarm: Pick<SwarmNode, "identity" | "state">,
  clock: Clock,
  read: typeof readLogs = readLogs,
): SwarmLogs & { readonly shownTasks: ShownTasks } {
  const shownTasks = new ShownTasks();
  function readLines(
    manager: ManagerStore,
    serviceId: string,
    taskId: string | null,
    query: LogsQuery,
  ): AsyncIterable<TaskLogLine> {
    const view = () => manager.store.view();
    const readContainers = (isOnNode: (nodeId: string) => boolean) => {
      const includesTask = (task: Task): boolean =>
        task.serviceId === serviceId &&
        (taskId === null || task.id === taskId) &&
        isOnNode(task.nodeId ?? "");
      const tasks = [...withOneOffTasks(view(), serviceId)].filter(includesTask);
      return new MergedLogs({ swarm, clock, read }, manager, query).lines(tasks, includesTask);
    };
    if (!usesArchives(query)) return readContainers(() => true);
    const outdated = listNodes(view()).flatMap((node) => (hasArchive(node) ? [] : node.id));
    const source = { view, connect: createConnector(swarm), shownTasks, nowMs: clock.now() };
    const archived = readArchivedLines({ ...source, serviceId, taskId, outdated }, query);
    if (outdated.length === 0) return archived;
    return interleave([archived, readContainers((nodeId) => outdated.includes(nodeId))]);
  }
  return {
    shownTasks,
    serviceLogs: (manager, serviceId, query) => readLines(manager, serviceId, null, query),
    taskLogs(manager, taskId, query) {
      const serviceId = manager.store.view().table("tasks").get(taskId)?.serviceId ?? "";
      return readLines(manager, serviceId, taskId, query);
    },
  };
}

interface LogDependencies {
  readonly swarm: Pick<SwarmNode, "identity" | "state">;
  readonly clock: Clock;
  readonly read: typeof readLogs;
}

/** The merged log lines of one request, in the order in which they arrive from the nodes. */
class MergedLogs {
  readonly #dependencies: LogDependencies;
  readonly #manager: ManagerStore;
  readonly #query: LogsQuery;
  readonly #abortController = new AbortController();
  readonly #buffered: TaskLogLine[] = [];
  readonly #failures: string[] = [];
  readonly #followed = new Set<string>();
  #openStreams = 0;
  #wake: () => void = () => {};
  #pausedReaders: (() => void)[] = [];

  constructor(dependencies: LogDependencies, manager: ManagerStore, query: LogsQuery) {
    this.#dependencies = dependencies;
    this.#manager = manager;
    this.#query = query;
  }

  /**
   * Yields the logs of `tasks`. When following, it also includes later tasks for which
   * `includesTask` returns true.
   */
  async *lines(
    tasks: readonly Task[],
    includesTask: (task: Task) => boolean,
  ): AsyncIterable<TaskLogLine> {
    const { signal, follow } = this.#query;
    const stop = this.#abortController;
    const end = () => stop.abort();
    signal.addEventListener("abort", end);
    for (const task of tasks) this.#follow(task);
    const unwatch = follow ? this.#followNewTasks(includesTask) : () => {};
    stop.signal.addEventListener("abort", () => this.#wake());
    try {
      yield* this.#drainBuffer();
      if (this.#failures.length > 0 && !stop.signal.aborted) {
        throw incompleteLogError(this.#failures);
      }
    } finally {
      unwatch();
      signal.removeEventListener("abort", end);
      stop.abort();
      this.#resumeReading();
    }
  }

  async *#drainBuffer(): AsyncIterable<TaskLogLine> {
    while (!this.#abortController.signal.aborted) {
      const line = this.#buffered.shift();
      if (line !== undefined) {
        yield line;
        continue;
      }
      this.#resumeReading();
      if (this.#openStreams === 0 && !this.#query.follow) return;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  #resumeReading(): void {
    for (const resume of this.#pausedReaders.splice(0)) resume();
  }

  #followNewTasks(includesTask: (task: Task) => boolean): () => void {
    return this.#manager.store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table === "tasks" && change.after !== null && includesTask(change.after)) {
          this.#follow(change.after);
        }
      }
    });
  }

  #follow(task: Task): void {
    // A starting task may not have a container to follow yet, so wait until it is running or has
    // finished.
    const minState = this.#query.follow ? "running" : "starting";
    if (this.#followed.has(task.id) || task.nodeId === null) return;
    if (isBefore(task.status.state, minState)) return;
    this.#followed.add(task.id);
    this.#openStreams += 1;
    this.#readTaskLog(task)
      .catch((error: unknown) => {
        if (this.#abortController.signal.aborted) return;
        const [reason, node] = [errorMessage(error), this.#nodeName(task.nodeId ?? "")];
        this.#failures.push(reason.includes(node) ? reason : `node ${node}: ${reason}`);
      })
      .finally(() => {
        this.#openStreams -= 1;
        this.#wake();
      });
  }

  /**
   * Reads a task's log. When following, it reconnects to a lost node and resumes after the last
   * line, for as long as the task exists.
   */
  async #readTaskLog(task: Task): Promise<void> {
    const position: LogPosition = { time: null, lines: 0 };
    for (;;) {
      try {
        return await this.#readTaskLogOnce(task, position);
      } catch (error) {
        const isUnavailable = error instanceof ShoalError && error.code === "unavailable";
        if (!this.#query.follow || !isUnavailable || this.#abortController.signal.aborted)
          throw error;
      }
      await sleepUnlessAborted(
        this.#dependencies.clock,
        retryDelayMs,
        this.#abortController.signal,
      );
      if (this.#manager.store.view().table("tasks").get(task.id) === undefined) return;
    }
  }

  #nodeName(nodeId: string): string {
    const name = this.#manager.store.view().table("nodes").get(nodeId)?.description?.hostname;
    return name === undefined ? nodeId : `${nodeId} (${name})`;
  }

  async #readTaskLogOnce(task: Task, position: LogPosition): Promise<void> {
    const { swarm, read } = this.#dependencies;
    const nodeId = task.nodeId ?? "";
    const node = this.#manager.store.view().table("nodes").get(nodeId);
    if (node === undefined || node.state === "down") {
      throw failure("unavailable", `node ${this.#nodeName(nodeId)} is not available`);
    }
    const search = buildLogQuery(task.id, this.#query, position.time);
    // The node resends all lines with the last timestamp, so skip the ones that were already
    // received.
    let linesToSkip = position.lines;
    const { signal } = this.#abortController;
    const address = dialNode(swarm.state(), node);
    for await (const text of read(address, swarm.identity(), search, signal)) {
      const record = JSON.parse(text) as LogRecord;
      if (record.error !== undefined) throw failure("unavailable", record.error);
      if (record.time !== position.time)
        [position.time, position.lines, linesToSkip] = [record.time, 0, 0];
      if (linesToSkip > 0) {
        linesToSkip--;
        continue;
      }
      position.lines++;
      this.#buffered.push({
        taskId: task.id,
        serviceId: task.serviceId,
        nodeId,
        stream: record.stream,
        time: record.time,
        line: Buffer.from(record.line, "base64"),
        attributes: record.attributes,
      });
      this.#wake();
      if (this.#buffered.length > bufferedLinesMax) {
        await new Promise<void>((resolve) => this.#pausedReaders.push(resolve));
      }
    }
  }
}

/** A log line in the format that nodes send. */
interface LogRecord {
  readonly stream: "stdout" | "stderr";
  readonly time: string;
  readonly line: string;
  readonly attributes?: Readonly<Record<string, string>>;
  readonly error?: string;
}

/**
 * Builds the query for a task's node. If `resumeTime` is set, it requests the lines from that time
 * on.
 */
function buildLogQuery(
  taskId: string,
  query: LogsQuery,
  resumeTime: string | null,
): URLSearchParams {
  const since = resumeTime === null ? query.sinceNs : parseTimestampNs(resumeTime);
  return new URLSearchParams({
    task: taskId,
    follow: String(query.follow),
    stdout: String(query.stdout),
    stderr: String(query.stderr),
    tail: String(resumeTime === null ? query.tail : -1),
    ...(since === null ? {} : { since: String(since) }),
    ...(query.untilNs === null ? {} : { until: String(query.untilNs) }),
  });
}

/**
 * The position in a task's log: the timestamp of the last line, and the number of lines received
 * with that timestamp.
 */
interface LogPosition {
  time: string | null;
  lines: number;
}

/** Resolves after `ms` milliseconds, or when `signal` is aborted. */
async function sleepUnlessAborted(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  await new Promise<void>((resolve) => {
    const cancelTimer = clock.wakeAt(after(clock.now(), ms), done);
    function done(): void {
      cancelTimer();
      signal.removeEventListener("abort", done);
      resolve();
    }
    signal.addEventListener("abort", done);
  });
}
