/** Service and task logs: asked of every node that runs a task, and merged as they come. */
import type { LogsQuery, TaskLogLine } from "../../backend/logs.ts";
import { parseTimestampNs } from "../../engine/rfc3339.ts";
import { readLogs } from "../../io/cluster/client.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Manager } from "../../manager/manager.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Task } from "../../model/task.ts";
import { isBefore } from "../../model/task-state.ts";

/** Lines that may wait for a reader that is slower than the nodes. */
const linesWaitingMax = 4_096;
/** How long a followed task is left alone whose node could not be asked, or was lost. */
const askAgainMs = 1_000;

/** The tables that logs need of a manager: tasks and nodes. */
type Rows = Pick<Manager, "store">;

export interface SwarmLogs {
  ofService(manager: Rows, serviceId: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
  ofTask(manager: Rows, taskId: string, query: LogsQuery): AsyncIterable<TaskLogLine>;
}

/** Logs over the cluster's own connections, as this node. */
export function createSwarmLogs(
  swarm: Pick<SwarmNode, "identity" | "state">,
  clock: Clock,
  read: typeof readLogs = readLogs,
): SwarmLogs {
  const parts = { swarm, clock, read };
  return {
    ofService(manager, serviceId, query) {
      const tasks = [...manager.store.view().table("tasks").by("service", serviceId)];
      const belongs = (task: Task): boolean => task.serviceId === serviceId;
      return new MergedLogs(parts, manager, query).lines(tasks, belongs);
    },
    ofTask(manager, taskId, query) {
      const task = manager.store.view().table("tasks").get(taskId);
      const belongs = ({ id }: Task): boolean => id === taskId;
      return new MergedLogs(parts, manager, query).lines(task === undefined ? [] : [task], belongs);
    },
  };
}

interface LogParts {
  readonly swarm: Pick<SwarmNode, "identity" | "state">;
  readonly clock: Clock;
  readonly read: typeof readLogs;
}

/** One request's lines, as the nodes send them. */
class MergedLogs {
  readonly #parts: LogParts;
  readonly #manager: Rows;
  readonly #query: LogsQuery;
  readonly #stop = new AbortController();
  readonly #waiting: TaskLogLine[] = [];
  readonly #failures: string[] = [];
  readonly #followed = new Set<string>();
  #open = 0;
  #wake: () => void = () => {};
  #resume: (() => void)[] = [];

  constructor(parts: LogParts, manager: Rows, query: LogsQuery) {
    this.#parts = parts;
    this.#manager = manager;
    this.#query = query;
  }

  /** The logs of `tasks`, and while they are followed of every later one that `belongs`. */
  async *lines(
    tasks: readonly Task[],
    belongs: (task: Task) => boolean,
  ): AsyncIterable<TaskLogLine> {
    const { signal, follow } = this.#query;
    const stop = this.#stop;
    const end = () => stop.abort();
    signal.addEventListener("abort", end);
    for (const task of tasks) this.#follow(task);
    const unwatch = follow ? this.#followLater(belongs) : () => {};
    stop.signal.addEventListener("abort", () => this.#wake());
    try {
      yield* this.#arriving();
      if (this.#failures.length > 0 && !stop.signal.aborted) {
        throw failure(
          "internal",
          `incomplete log stream. some logs could not be retrieved for the following reasons: ${this.#failures.join(", ")}`,
        );
      }
    } finally {
      unwatch();
      signal.removeEventListener("abort", end);
      stop.abort();
      this.#resumeReading();
    }
  }

  async *#arriving(): AsyncIterable<TaskLogLine> {
    while (!this.#stop.signal.aborted) {
      const line = this.#waiting.shift();
      if (line !== undefined) {
        yield line;
        continue;
      }
      this.#resumeReading();
      if (this.#open === 0 && !this.#query.follow) return;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  #resumeReading(): void {
    for (const resume of this.#resume.splice(0)) resume();
  }

  #followLater(belongs: (task: Task) => boolean): () => void {
    return this.#manager.store.watch(({ changes }) => {
      for (const change of changes) {
        if (change.table === "tasks" && change.after !== null && belongs(change.after)) {
          this.#follow(change.after);
        }
      }
    });
  }

  #follow(task: Task): void {
    // A task that starts may have no container yet, and then its node has nothing to follow: it is asked once it runs, or has ended.
    const from = this.#query.follow ? "running" : "starting";
    if (this.#followed.has(task.id) || task.nodeId === null) return;
    if (isBefore(task.status.state, from)) return;
    this.#followed.add(task.id);
    this.#open += 1;
    this.#pull(task)
      .catch((error: unknown) => {
        if (this.#stop.signal.aborted) return;
        const [why, node] = [errorMessage(error), this.#nodeName(task.nodeId ?? "")];
        this.#failures.push(why.includes(node) ? why : `node ${node}: ${why}`);
      })
      .finally(() => {
        this.#open -= 1;
        this.#wake();
      });
  }

  /** A node that is lost while its task is followed is asked again, for what came after the last line, as long as there is the task. */
  async #pull(task: Task): Promise<void> {
    const heard: Heard = { time: null, lines: 0 };
    for (;;) {
      try {
        return await this.#pullOnce(task, heard);
      } catch (error) {
        const lost = error instanceof ShoalError && error.code === "unavailable";
        if (!this.#query.follow || !lost || this.#stop.signal.aborted) throw error;
      }
      await pause(this.#parts.clock, askAgainMs, this.#stop.signal);
      if (this.#manager.store.view().table("tasks").get(task.id) === undefined) return;
    }
  }

  #nodeName(nodeId: string): string {
    const name = this.#manager.store.view().table("nodes").get(nodeId)?.description?.hostname;
    return name === undefined ? nodeId : `${nodeId} (${name})`;
  }

  async #pullOnce(task: Task, heard: Heard): Promise<void> {
    const { swarm, read } = this.#parts;
    const nodeId = task.nodeId ?? "";
    const node = this.#manager.store.view().table("nodes").get(nodeId);
    if (node === undefined || node.state === "down") {
      throw failure("unavailable", `node ${this.#nodeName(nodeId)} is not available`);
    }
    const search = searchFor(task.id, this.#query, heard.time);
    // Several lines may have the time of the last one: those that were heard are said again.
    let again = heard.lines;
    const { signal } = this.#stop;
    const address = dialAddress(swarm.state(), node.clusterAddress);
    for await (const text of read(address, swarm.identity(), search, signal)) {
      const record = JSON.parse(text) as LogRecord;
      if (record.error !== undefined) throw failure("unavailable", record.error);
      if (record.time !== heard.time) [heard.time, heard.lines, again] = [record.time, 0, 0];
      if (again > 0) {
        again--;
        continue;
      }
      heard.lines++;
      this.#waiting.push({
        taskId: task.id,
        serviceId: task.serviceId,
        nodeId,
        stream: record.stream,
        time: record.time,
        line: Buffer.from(record.line, "base64"),
        attributes: record.attributes,
      });
      this.#wake();
      if (this.#waiting.length > linesWaitingMax) {
        await new Promise<void>((resolve) => this.#resume.push(resolve));
      }
    }
  }
}

/** A line as a node writes it. */
interface LogRecord {
  readonly stream: "stdout" | "stderr";
  readonly time: string;
  readonly line: string;
  readonly attributes?: Readonly<Record<string, string>>;
  readonly error?: string;
}

/** The request to a task's node; with `heardUntil` for the lines from that time on. */
function searchFor(taskId: string, query: LogsQuery, heardUntil: string | null): URLSearchParams {
  const since = heardUntil === null ? query.sinceNs : parseTimestampNs(heardUntil);
  return new URLSearchParams({
    task: taskId,
    follow: String(query.follow),
    stdout: String(query.stdout),
    stderr: String(query.stderr),
    tail: String(heardUntil === null ? query.tail : -1),
    ...(since === null ? {} : { since: String(since) }),
    ...(query.untilNs === null ? {} : { until: String(query.untilNs) }),
  });
}

/** How far a task's log has come: the time of its last line, and how many lines have it. */
interface Heard {
  time: string | null;
  lines: number;
}

/** Resolves after so long, or when `signal` is aborted. */
async function pause(clock: Clock, ms: number, signal: AbortSignal): Promise<void> {
  await new Promise<void>((resolve) => {
    const forget = clock.wakeAt(after(clock.now(), ms), done);
    function done(): void {
      forget();
      signal.removeEventListener("abort", done);
      resolve();
    }
    signal.addEventListener("abort", done);
  });
}
