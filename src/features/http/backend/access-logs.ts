/** Merges the access logs of the entry nodes by time. A node that is slow or fails delays no other. */
import { withNineDigits } from "../../../api/convert/time.ts";
import { parseTimestampNs } from "../../../engine/rfc3339.ts";
import { after, type Clock, type InstantMs, monotonic } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { TimeSlices } from "../../../lib/time-slices.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { Store } from "../../../store/types.ts";
import { listSelectedNodes } from "../control/entry-nodes.ts";
import type { AccessLogRecord, NodeLogQuery } from "../model/access-log.ts";
import { queryNodeLog } from "./node-log-query.ts";

/** The maximum number of records of one node that are buffered for a slow reader. */
const bufferedRecordsMax = 1_024;
/** The records of the other nodes wait this long for an earlier one of a silent node. */
const orderWaitMs = 1_000;
/** While a log is followed, lost nodes are tried again and new ones are added at this interval. */
const retryDelayMs = 1_000;

/** Yields the lines that a node sends for the query. */
export type NodeLogReader = (
  node: Node,
  query: URLSearchParams,
  signal: AbortSignal,
) => AsyncIterable<string>;

export interface MergeOptions {
  readonly store: Pick<Store, "view">;
  readonly read: NodeLogReader;
  readonly clock: Clock;
}

interface Source {
  /** An error has an empty time, so that it comes first. */
  readonly queue: { readonly time: string; readonly record: AccessLogRecord }[];
  isOpen: boolean;
  hasFailed: boolean;
  awaitedUntil: InstantMs;
  /** The time of the last record, and the number of records with that time. */
  readonly position: { time: string; count: number };
  resume: () => void;
}

export class MergedAccessLogs {
  readonly #options: MergeOptions;
  readonly #clock: Clock;
  readonly #query: NodeLogQuery;
  readonly #sources = new Map<string, Source>();
  readonly #stop = new AbortController();
  #wake: () => void = () => {};
  #cancelRetry: () => void = () => {};

  constructor(options: MergeOptions, query: NodeLogQuery) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#query = query;
  }

  async *records(signal: AbortSignal): AsyncIterable<AccessLogRecord> {
    const wake = () => this.#wake();
    signal.addEventListener("abort", wake);
    const slices = new TimeSlices();
    try {
      this.#openSources();
      while (!signal.aborted) {
        const { next, awaitedUntil, isOpen } = this.#survey();
        const record = awaitedUntil === null ? next?.queue.shift()?.record : undefined;
        if (next !== null && record !== undefined) {
          if (next.queue.length === 0) this.#refill(next);
          yield record;
          if (slices.isExpired()) await slices.next();
        } else if (isOpen || this.#query.follow) await this.#wait(awaitedUntil);
        else return;
      }
    } finally {
      signal.removeEventListener("abort", wake);
      this.#cancelRetry();
      this.#stop.abort();
      for (const source of this.#sources.values()) source.resume();
    }
  }

  /** Finds the source with the earliest record, and how long to wait for one that has none. */
  #survey(): { next: Source | null; awaitedUntil: InstantMs | null; isOpen: boolean } {
    let [next, awaitedUntil]: [Source | null, InstantMs | null] = [null, null];
    let isOpen = false;
    for (const source of this.#sources.values()) {
      const [head] = source.queue;
      isOpen ||= source.isOpen;
      if (head !== undefined) {
        if (next === null || head.time < (next.queue[0]?.time ?? "")) next = source;
      } else if (source.isOpen && source.awaitedUntil > this.#clock.now()) {
        awaitedUntil = source.awaitedUntil;
      }
    }
    return { next, awaitedUntil, isOpen };
  }

  /** A followed node is awaited only at the start, because it is normal for it to be silent. */
  #refill(source: Source): void {
    if (!this.#query.follow) source.awaitedUntil = after(this.#clock.now(), orderWaitMs);
    source.resume();
  }

  async #wait(deadline: InstantMs | null): Promise<void> {
    const cancel = deadline === null ? null : this.#clock.wakeAt(deadline, () => this.#wake());
    await new Promise<void>((resolve) => {
      this.#wake = resolve;
    });
    cancel?.();
  }

  #openSources(): void {
    for (const node of listSelectedNodes(this.#options.store.view())) {
      if (!hasLevel(node, featureLevels.http)) continue;
      const source = this.#sources.get(node.id) ?? {
        queue: [],
        isOpen: false,
        hasFailed: false,
        awaitedUntil: after(this.#clock.now(), orderWaitMs),
        position: { time: "", count: 0 },
        resume: () => {},
      };
      this.#sources.set(node.id, source);
      if (!source.isOpen) void this.#run(node, source);
    }
    if (!this.#query.follow) return;
    const retryAt = after(this.#clock.now(), retryDelayMs);
    this.#cancelRetry = this.#clock.wakeAt(retryAt, () => this.#openSources());
  }

  async #run(node: Node, source: Source): Promise<void> {
    const Node = node.description?.hostname ?? node.id;
    source.isOpen = true;
    try {
      if (node.state === "down") throw failure("unavailable", "the node is down");
      await this.#read(node, Node, source);
    } catch (error) {
      const record = { Node, Error: errorMessage(error) };
      if (!source.hasFailed) source.queue.push({ time: "", record });
      source.hasFailed = true;
    }
    source.isOpen = false;
    this.#wake();
  }

  /** Continues after the last record, if the node has sent one before. */
  async #read(node: Node, Node: string, source: Source): Promise<void> {
    const { position, queue } = source;
    const resumed = position.count > 0 && { tail: -1, sinceNs: parseTimestampNs(position.time) };
    const read = (search: URLSearchParams) => this.#options.read(node, search, this.#stop.signal);
    let repeatedCount = position.count;
    for await (const record of queryNodeLog(node, { ...this.#query, ...resumed }, read)) {
      if ("Error" in record) throw failure("unavailable", String(record.Error));
      const time = withNineDigits(record.Time);
      if (time !== position.time) [position.time, position.count, repeatedCount] = [time, 0, 0];
      if (repeatedCount-- > 0) continue;
      position.count++;
      source.hasFailed = false;
      queue.push({ time, record: { ...record, Node } });
      this.#wake();
      if (this.#stop.signal.aborted) return;
      if (queue.length < bufferedRecordsMax) continue;
      await new Promise<void>((resolve) => {
        source.resume = resolve;
      });
    }
  }
}
