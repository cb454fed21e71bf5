/** Runs one search on all nodes, and merges their lines by time. A missing node becomes a warning. */
import { setTimeout as delay } from "node:timers/promises";
import { failure } from "../../../lib/errors.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import type { SearchReply, SearchRequest, SearchStart } from "../../../wire/logs.ts";
import { createTaskFilter, type LogInventory } from "../model/selector.ts";
import {
  formatTimeMs,
  type LineBatch,
  type LoggedTask,
  type LogLine,
  readLoggedTask,
} from "../model/task-log.ts";
import type { FrameChannel } from "../node/frames.ts";
import { mergeByTime } from "../node/merge.ts";
import { keepLast } from "../node/scan/scan.ts";
import {
  type ArchiveConnector,
  type Connection,
  connectAll,
  connectTo,
  describeFailure,
  getNodeName,
  listNodes,
  type NodeFailure,
  toFailure,
} from "./archives.ts";
import { Inbox } from "./inbox.ts";

/** While a log is followed, lost nodes are tried again and new ones are added at this interval. */
const retryDelayMs = 1_000;

export interface SwarmSearchOptions {
  readonly view: () => View;
  readonly connect: ArchiveConnector;
  readonly request: Pick<SearchRequest, "selector" | "filter" | "follow">;
  readonly nowMs: number;
  readonly signal: AbortSignal;
}

export type SearchEvent =
  | { readonly kind: "lines"; readonly lines: readonly LogLine[] }
  /** `nodeId` is the node whose lines may be missing. */
  | { readonly kind: "warning"; readonly nodeId: string; readonly message: string }
  /** A node has exceeded a limit. All lines before `reached` have been yielded. */
  | { readonly kind: "truncated"; readonly limit: string; readonly reached: string }
  /** The existing lines have been yielded. */
  | { readonly kind: "finished" };

interface Source {
  readonly node: Node;
  readonly channel: FrameChannel;
  readonly start: SearchStart;
}

class LimitExceeded extends Error {}

export class SwarmSearch {
  readonly #options: SwarmSearchOptions;
  readonly #isSelected: (task: LoggedTask) => boolean;
  readonly #tasks = new Map<string, LoggedTask>();
  readonly #channels = new Set<FrameChannel>();
  readonly #sources = new Map<string, Source>();
  readonly #warnings: SearchEvent[] = [];
  readonly #inbox = new Inbox<SearchEvent>();
  /** The nodes whose failure has been reported. */
  readonly #failedNodes = new Set<string>();
  /** While following: the time from which each node is read after a reconnection. */
  readonly #resumeTimes = new Map<string, string>();
  /** While following: the time of each task's last line, and the number of lines with that time. */
  readonly #positions = new Map<string, { time: string; count: number }>();
  #isClosed = false;

  constructor(options: SwarmSearchOptions) {
    this.#options = options;
    this.#isSelected = createTaskFilter(options.request.selector);
    options.signal.addEventListener("abort", this.close);
    if (options.signal.aborted) this.close();
  }

  get follows(): boolean {
    return this.#options.request.follow;
  }

  /** Starts the search on the nodes. The caller must then read `events`, or call `close`. */
  async open(): Promise<void> {
    const { view, connect, request } = this.#options;
    const connections = await connectAll(listNodes(view()), connect);
    const presentNodeIds = connections.flatMap((one) => ("channel" in one ? [one.node.id] : []));
    const started = await Promise.all(
      connections.map((one) => this.#start(one, { ...request, kind: "search", presentNodeIds })),
    );
    for (const source of started) if ("start" in source) this.#sources.set(source.node.id, source);
    this.#warnOfMissingLogs(started.filter((source) => "state" in source));
  }

  /** Returns what each node has, or null if one has not answered. */
  listInventories(): readonly LogInventory[] | null {
    return this.#failedNodes.size > 0
      ? null
      : [...this.#sources.values()].map(({ start }) => start);
  }

  /** Returns the stacks of the logs that the nodes have selected. */
  listStacks(): readonly string[] {
    return [...this.#sources.values()].flatMap(({ start }) => start.stacks ?? []);
  }

  listServiceNames(): readonly string[] {
    return [...this.#sources.values()].flatMap(({ start }) => start.serviceNames ?? []);
  }

  /** Returns the task of a line that `events` has yielded. */
  getTask({ taskId }: LogLine): LoggedTask {
    return this.#tasks.get(taskId) as LoggedTask;
  }

  async *events(): AsyncGenerator<SearchEvent> {
    try {
      for await (const event of this.#readExisting()) {
        if (this.#isClosed) return;
        yield* this.#warnings.splice(0);
        yield event;
        if (event.kind === "truncated") return;
      }
      if (!this.follows) return;
      void this.#followNodes();
      yield* this.#inbox;
    } finally {
      this.close();
    }
  }

  readonly close = (): void => {
    this.#isClosed = true;
    this.#options.signal.removeEventListener("abort", this.close);
    for (const channel of this.#channels) channel.close();
    this.#inbox.close();
  };

  async #start(connection: Connection, request: SearchRequest): Promise<Source | NodeFailure> {
    if (!("channel" in connection)) return connection;
    const { node, channel } = connection;
    this.#channels.add(channel);
    try {
      if (this.#isClosed) throw failure("unavailable", "the search has ended");
      await channel.send(request);
      return { node, channel, start: (await channel.receive<SearchStart>()).message };
    } catch (error) {
      this.#drop(channel);
      return toFailure(node, error);
    }
  }

  #drop(channel: FrameChannel): void {
    channel.close();
    this.#channels.delete(channel);
  }

  #warnOfMissingLogs(failures: readonly NodeFailure[]): void {
    const copies = new Map<string, SearchStart["copies"][number] & { readonly holder: Node }>();
    for (const { node, start } of this.#sources.values()) {
      for (const message of start.warnings) this.#warn(node.id, message);
      for (const copy of start.copies) {
        if (copy.endsAtMs < (copies.get(copy.nodeId)?.endsAtMs ?? 0)) continue;
        copies.set(copy.nodeId, { ...copy, holder: node });
      }
    }
    const describeCopy = (nodeId: string) => {
      const copy = copies.get(nodeId);
      copies.delete(nodeId);
      const end = copy && new Date(copy.endsAtMs).toISOString();
      return (
        copy &&
        `the copy of its logs on ${getNodeName(copy.holder)} ends at ${end} for the selected tasks`
      );
    };
    for (const missing of failures) this.#reportFailure(missing, describeCopy(missing.node.id));
    for (const { nodeId, nodeName } of copies.values()) {
      this.#warn(nodeId, `node ${nodeName} has been removed; ${describeCopy(nodeId)}`);
    }
  }

  #reportFailure(missing: NodeFailure, consequence = "its lines may be missing"): void {
    const { node, rights } = this.#options.request.selector;
    const { id } = missing.node;
    if (this.#failedNodes.has(id) || (node !== null && node !== id)) return;
    this.#failedNodes.add(id);
    this.#warn(id, `${describeFailure(missing, rights === null)}; ${consequence}`);
  }

  #warn(nodeId: string, message: string): void {
    this.#warnings.push({ kind: "warning", nodeId, message });
  }

  async *#readExisting(): AsyncGenerator<SearchEvent> {
    const { tail, isServiceLog } = this.#options.request.filter;
    const keepsTail = tail > 0 && !isServiceLog;
    const sources = [...this.#sources.values()];
    let [last, reached] = [[] as readonly LogLine[], ""];
    try {
      const merged = mergeByTime(sources.map((s) => ({ startsAt: "", batches: this.#read(s) })));
      for await (const batch of merged) {
        reached = batch.reached;
        if (keepsTail) last = keepLast([...last, ...batch.lines], tail);
        yield this.#present(keepsTail ? [] : batch.lines);
      }
    } catch (error) {
      if (!(error instanceof LimitExceeded)) throw error;
      return yield { kind: "truncated", limit: error.message, reached: keepsTail ? "" : reached };
    }
    yield this.#present(last);
    yield { kind: "finished" };
  }

  /** Yields a node's batches until it has finished or failed. */
  async *#read({ node, channel }: Source): AsyncGenerator<LineBatch> {
    try {
      for (;;) {
        const { message } = await channel.receive<Exclude<SearchReply, SearchStart>>();
        if (message.kind === "finished" && message.limit === null) return;
        if (message.kind === "finished") throw new LimitExceeded(message.limit ?? "");
        for (const task of message.tasks.map(readLoggedTask)) {
          if (this.#isSelected(task)) this.#tasks.set(task.id, task);
        }
        const lines = message.lines.filter(({ taskId }) => this.#tasks.has(taskId));
        yield { lines, reached: message.reached };
        if (message.reached > (this.#resumeTimes.get(node.id) ?? "")) {
          this.#resumeTimes.set(node.id, message.reached);
        }
      }
    } catch (error) {
      this.#drop(channel);
      this.#sources.delete(node.id);
      if (error instanceof LimitExceeded) throw error;
      this.#reportFailure(toFailure(node, error));
    }
  }

  #present(lines: readonly LogLine[]): SearchEvent {
    for (const { taskId, time } of this.follows ? lines : []) {
      const position = this.#positions.get(taskId);
      if (position?.time === time) position.count++;
      else this.#positions.set(taskId, { time, count: 1 });
    }
    return { kind: "lines", lines };
  }

  async #followNodes(): Promise<void> {
    const followed = new Set<string>();
    while (!this.#isClosed) {
      for (const node of listNodes(this.#options.view())) {
        if (followed.has(node.id)) continue;
        followed.add(node.id);
        void this.#follow(node).then(() => followed.delete(node.id));
      }
      await delay(retryDelayMs, undefined, { ref: false });
    }
  }

  /** Passes on the lines of a node until its connection fails. It never rejects. */
  async #follow(node: Node): Promise<void> {
    const continued = this.#sources.get(node.id);
    // A node that is asked again repeats some lines.
    const shown = structuredClone(continued === undefined ? this.#positions : new Map());
    const source = continued ?? (await this.#reconnect(node));
    try {
      while ("start" in source && this.#channels.has(source.channel)) {
        for await (const { lines } of this.#read(source)) {
          this.#failedNodes.delete(node.id);
          await this.#inbox.put(this.#present(lines.filter((line) => !takeShown(shown, line))));
        }
      }
      if ("state" in source) this.#reportFailure(source);
    } catch (error) {
      this.#reportFailure(toFailure(node, error));
    }
    for (const warning of this.#warnings.splice(0)) await this.#inbox.put(warning);
  }

  async #reconnect(node: Node): Promise<Source | NodeFailure> {
    const { view, connect, request, nowMs } = this.#options;
    const { filter } = request;
    const earliest = [filter.since ?? "", filter.tail < 0 ? "" : formatTimeMs(nowMs)];
    const since = [...earliest, this.#resumeTimes.get(node.id) ?? ""].sort().at(-1) || null;
    const presentNodeIds = listNodes(view()).map(({ id }) => id);
    const resumed = { ...request, filter: { ...filter, since, tail: -1 }, presentNodeIds };
    return await this.#start(await connectTo(node, connect), { ...resumed, kind: "search" });
  }
}

/** Returns true if the line is at or before its task's position. */
function takeShown(shown: Map<string, { time: string; count: number }>, line: LogLine): boolean {
  const position = shown.get(line.taskId);
  if (position === undefined || line.time > position.time) return false;
  return line.time < position.time || position.count-- > 0;
}
