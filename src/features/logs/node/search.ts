/** Answers a manager's search on this node. It chooses the files, and the scanner's thread reads them. */
import { lstat } from "node:fs/promises";
import { setTimeout as delay } from "node:timers/promises";
import { failure } from "../../../lib/errors.ts";
import type { LineFilter, SearchReply, SearchRequest, SearchStart } from "../../../wire/logs.ts";
import { createInventory } from "../model/selector.ts";
import { formatTimeMs, isCompressed, type LoggedTask, type Segment } from "../model/task-log.ts";
import { type ListedLog, type LogArchive, listContainerFiles } from "./archive.ts";
import type { FrameChannel } from "./frames.ts";
import type { FileRange } from "./scan/chunks.ts";
import { mayHaveLines } from "./scan/scan.ts";
import type { Scanner } from "./scan/scanner.ts";
import type { StoredLog } from "./stored-log.ts";

const followIntervalMs = 250;
const keepAliveMs = 5_000;
/** A line is written a moment after its time was read, so a follower that reconnects starts earlier. */
const writeDelayMsMax = 5_000;
const gapWarningsMax = 10;

export interface SearchContext {
  readonly archive: LogArchive;
  readonly scanner: Scanner;
  readonly isSelected: (task: LoggedTask) => boolean;
  /** Returns true if the task's own node has everything that this file of the copy has. */
  readonly isRedundant: (stored: StoredLog, segment: Segment) => boolean;
}

interface SearchedLog extends ListedLog {
  /** The key identifies a file through its rotation and compression. */
  readonly files: readonly (FileRange & { readonly key: string })[];
}

export class NodeSearch {
  readonly #context: SearchContext;
  readonly #request: SearchRequest;
  readonly #channel: FrameChannel;
  readonly #stop = new AbortController();
  readonly #describedTasks = new Set<string>();
  /** How far each file of each task has been read. */
  #offsets = new Map<string, ReadonlyMap<string, number>>();
  /** The tasks that are read from their containers. Their files must not be read again when archived. */
  readonly #unlinkedTasks = new Set<string>();

  constructor(context: SearchContext, request: SearchRequest, channel: FrameChannel) {
    this.#context = context;
    this.#request = request;
    this.#channel = channel;
  }

  async run(): Promise<void> {
    const { filter, follow } = this.#request;
    const { signal } = this.#stop;
    void this.#channel.waitForEnd().then(() => this.#stop.abort());
    let listedAtMs = Date.now();
    const logs = await this.#list(true);
    await this.#send(this.#describeStart(logs));
    let reached = "";
    const keepAlive = setInterval(() => {
      this.#send({ kind: "lines", tasks: [], lines: [], reached }).catch(() => this.#stop.abort());
    }, keepAliveMs);
    try {
      const limit = await this.#scan(logs, filter);
      await this.#send({ kind: "finished", limit });
      while (follow && limit === null) {
        reached = formatTimeMs(listedAtMs - writeDelayMsMax);
        await delay(followIntervalMs, undefined, { signal });
        listedAtMs = Date.now();
        const exceeded = await this.#scan(await this.#list(false), { ...filter, tail: -1 });
        if (exceeded !== null) throw failure("unavailable", `matching took more than ${exceeded}`);
      }
    } finally {
      clearInterval(keepAlive);
    }
  }

  #send(reply: SearchReply): Promise<void> {
    return this.#channel.send(reply);
  }

  /** Returns the selected logs, each with the parts of its files that have not been read yet. */
  async #list(isFirst: boolean): Promise<readonly SearchedLog[]> {
    const { archive, isSelected } = this.#context;
    const [before, logs] = [this.#offsets, [] as SearchedLog[]];
    this.#offsets = new Map();
    for (const log of await archive.list(isSelected)) {
      if (log.stored?.isCopy && !isFirst) continue;
      const offsets = before.get(log.task.id);
      const all = await this.#listFiles(log, isFirst);
      this.#offsets.set(log.task.id, new Map(all.map(({ key, end }) => [key, end])));
      const files = all
        .map((file) => ({ ...file, start: offsets?.get(file.key) ?? 0 }))
        .filter((file) => mayHaveLines(file, this.#request.filter));
      logs.push({ ...log, files });
    }
    return logs;
  }

  async #listFiles({ task, stored, container }: ListedLog, isFirst: boolean) {
    const isUnlinked = !stored?.segments.length && container?.state !== "created";
    if (container !== null && isUnlinked) this.#unlinkedTasks.add(task.id);
    if (!this.#unlinkedTasks.has(task.id) && stored !== null) {
      const isPresent = stored.isCopy && this.#request.presentNodeIds.includes(task.nodeId);
      return stored.segments
        .filter((segment) => !isPresent || !this.#context.isRedundant(stored, segment))
        .map(({ name, sequence, bytes, modifiedMs }) => {
          const range = toRange(stored.path(name), bytes, modifiedMs);
          return { ...range, key: String(sequence) };
        });
    }
    const files: SearchedLog["files"][number][] = [];
    for (const path of container === null ? [] : await listContainerFiles(container)) {
      // A file that is compressed later has been read under another inode.
      const stats = isFirst || !isCompressed(path) ? await lstat(path).catch(() => null) : null;
      if (stats === null) continue;
      const key = `${stats.ino} ${stats.birthtimeMs}`;
      if (files.some((file) => file.key === key)) continue;
      files.push({ ...toRange(path, stats.size, stats.mtimeMs), inode: stats.ino, key });
    }
    return files;
  }

  /** Sends the matching lines. Returns the limit that ended the scan early, or null. */
  async #scan(logs: readonly SearchedLog[], filter: LineFilter): Promise<string | null> {
    const unread = logs.filter(({ files }) => files.length > 0);
    if (unread.length === 0) return null;
    const described = new Map(unread.map(({ task }) => [task.id, task]));
    const tasks = unread.map(({ task: { id, createdAtMs }, files }) => ({
      id,
      createdAtMs,
      files,
    }));
    for await (const step of this.#context.scanner.scan({ tasks, filter }, this.#stop.signal)) {
      if (step.kind === "failed") throw failure("unavailable", step.reason);
      if (step.kind === "finished") return step.limit;
      const newIds = step.taskIds.filter((id) => !this.#describedTasks.has(id));
      for (const id of newIds) this.#describedTasks.add(id);
      const fields = { kind: "lines", tasks: newIds.map((id) => described.get(id)) };
      const start = JSON.stringify({ ...fields, reached: step.reached }).slice(0, -1);
      await this.#channel.sendJson(`${start},"lines":${step.json}}`);
    }
    return null;
  }

  #describeStart(logs: readonly SearchedLog[]): SearchStart {
    const { selector, presentNodeIds } = this.#request;
    const copies = new Map<string, SearchStart["copies"][number]>();
    const warnings: string[] = [];
    for (const { task, stored, files } of logs) {
      const { nodeId, nodeName } = task;
      const isPresent = presentNodeIds.includes(nodeId);
      if (stored === null || files.length === 0 || (stored.isCopy && isPresent)) continue;
      const gap = findGap(files);
      if (gap !== undefined) {
        const time = new Date(gap.modifiedMs).toISOString();
        warnings.push(
          `the log of task ${task.id} of ${task.serviceName} lacks lines after ${time}`,
        );
      }
      if (!stored.isCopy) continue;
      const endsAtMs = Math.max(copies.get(nodeId)?.endsAtMs ?? 0, files.at(-1)?.modifiedMs ?? 0);
      copies.set(nodeId, { nodeId, nodeName, endsAtMs });
    }
    return {
      kind: "started",
      ...createInventory(selector, logs),
      copies: [...copies.values()],
      warnings: warnings.slice(0, gapWarningsMax),
    };
  }
}

function toRange(path: string, bytes: number, modifiedMs: number): FileRange {
  const end = isCompressed(path) ? Number.POSITIVE_INFINITY : bytes;
  return { path, inode: null, start: 0, end, modifiedMs };
}

/** Returns the file whose successor is missing. Eviction removes only the oldest files. */
function findGap(files: SearchedLog["files"]): FileRange | undefined {
  return files.find(({ key }, index) => Number(files[index + 1]?.key) > Number(key) + 1);
}
