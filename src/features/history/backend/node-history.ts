/** Runs the metrics history of a node: its recorder, and on a manager its collector. */
import { join } from "node:path";
import { after, isTrusted, waitAtMost } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import type { Manager } from "../../../manager/manager.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import { SwarmMeter } from "../control/swarm-meter.ts";
import type { HistoryReplies, HistoryRequest } from "../model/batch.ts";
import { hourSeconds, sampleSeconds } from "../model/limits.ts";
import { floorTo } from "../model/point.ts";
import { Recorder, type RecorderOptions } from "../node/recorder.ts";
import type { Block } from "../store/block.ts";
import { type AskNode, Collector } from "../store/collector.ts";
import { HistoryStore, type StoreOptions } from "../store/history-store.ts";
import type { HistorySource } from "./history.ts";

export interface NodeHistoryOptions
  extends Omit<RecorderOptions, "measureSwarm" | "nodeId">,
    Pick<StoreOptions, "readSpace"> {
  readonly membership: () => { readonly nodeId: string; readonly clusterId: string } | null;
  readonly ask: AskNode;
}

/** The managers fetch a minute this long after its end, when the nodes have measured it. */
const collectionDelayMs = 2_000;
const stopWaitMs = 1_000;
const diskWaitMs = 10_000;

export class NodeHistory implements HistorySource {
  readonly recorder: Recorder;
  readonly #options: NodeHistoryOptions;
  readonly #store: HistoryStore;
  #managing: {
    manager: Manager;
    meter: SwarmMeter;
    collector?: Collector;
    unwatch(): void;
  } | null = null;
  #cancelMeasurement: () => void = () => {};
  #cancelCollection: () => void = () => {};
  #expiredAt = 0;
  #isStarted = false;
  #isStopped = false;

  constructor(options: NodeHistoryOptions) {
    this.#options = options;
    this.#store = new HistoryStore({ ...options, directory: join(options.directory, "blocks") });
    this.recorder = new Recorder({
      ...options,
      nodeId: () => options.membership()?.nodeId ?? null,
      measureSwarm: async (into, period) => {
        if (this.#managing === null) return [];
        const { manager, meter } = this.#managing;
        return await runInSlices(
          readPinned(manager.store, (view) =>
            meter.measure(into, period, view, manager.raft.isLeader()),
          ),
        );
      },
    });
  }

  start(): void {
    this.#isStarted = true;
    this.beginMeasuring();
    this.#scheduleMeasurement();
  }

  /** Takes the first readings in a swarm. It waits for `start`, because a failed start must change no file. */
  beginMeasuring(): void {
    if (this.#isStarted) void this.recorder.measure();
  }

  #scheduleMeasurement(): void {
    const { clock } = this.#options;
    const now = clock.now();
    // A timer can fire slightly early.
    const minute = floorTo(now / 1000 + 0.1, sampleSeconds) + sampleSeconds;
    this.#cancelMeasurement = clock.wakeAt(after(now, minute * 1000 - now), () => {
      this.#scheduleMeasurement();
      void this.recorder.measure(minute);
      this.#scheduleCollection();
      this.#expire();
    });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#cancelMeasurement();
    await waitAtMost(this.#options.clock, stopWaitMs, this.recorder.measure());
    this.follow(null);
  }

  follow(manager: Manager | null): void {
    this.#cancelCollection();
    this.#managing?.unwatch();
    this.#managing?.collector?.stop();
    this.#managing = null;
    if (manager === null || this.#isStopped) return;
    const { store, raft } = manager;
    const meter = new SwarmMeter(this.#options.clock.now() / 1000);
    const unwatch = store.watch(({ changes }) =>
      meter.observe(changes, store.view(), raft.isLeader()),
    );
    this.#managing = { manager, meter, unwatch };
    this.#scheduleCollection();
  }

  /** Answers a manager. */
  async serve(request: HistoryRequest): Promise<HistoryReplies[keyof HistoryReplies]> {
    if (request.kind === "batches")
      return await this.recorder.serve(request.cursor, request.measureAt);
    if (request.kind === "inventory") return await this.#useStore((store) => store.takeInventory());
    const file = await this.#useStore((store) => store.readFile(request.name));
    return { base64: file?.toString("base64") ?? "" };
  }

  read(name: string): Promise<Block> {
    return this.#useStore((store) => store.read(name));
  }

  async refresh(): Promise<void> {
    await this.#getCollector()?.refresh();
  }

  listWarnings(until: number, isAdmin: boolean): readonly string[] {
    return this.#getCollector()?.listWarnings(until, isAdmin) ?? [];
  }

  async #useStore<T>(use: (store: HistoryStore) => Promise<T>): Promise<T> {
    const { membership, clock } = this.#options;
    const refuse = (reason: string) =>
      failure("unavailable", `reading the metrics history: ${reason}; use another manager`);
    const clusterId = membership()?.clusterId;
    if (!clusterId) throw refuse("this node is in no swarm");
    const results: T[] = [];
    await waitAtMost(
      clock,
      diskWaitMs,
      this.#store.open(clusterId).then(async () => results.push(await use(this.#store))),
    );
    if (results.length === 0) throw refuse("the disk of this manager does not respond");
    return results[0] as T;
  }

  #getCollector(): Collector | null {
    const [managing, self] = [this.#managing, this.#options.membership()];
    if (managing === null || !self?.clusterId) return null;
    const { nodeId, clusterId } = self;
    const ask = ((node, request) =>
      node.id === nodeId ? this.serve(request) : this.#options.ask(node, request)) as AskNode;
    const view = () => managing.manager.store.view();
    managing.collector ??= new Collector({
      store: this.#store,
      nodeId,
      clusterId,
      view,
      ask,
      clock: this.#options.clock,
    });
    return managing.collector;
  }

  #scheduleCollection(): void {
    if (this.#managing === null) return;
    const { clock } = this.#options;
    this.#cancelCollection();
    this.#cancelCollection = clock.wakeAt(
      after(clock.now(), collectionDelayMs),
      () => void this.#getCollector()?.collect(),
    );
  }

  #expire(): void {
    const { clock, log } = this.#options;
    const now = clock.now() / 1000;
    if (!isTrusted(clock) || Math.abs(now - this.#expiredAt) < hourSeconds) return;
    this.#expiredAt = now;
    this.#store
      .expire(now)
      .catch((error: unknown) =>
        log.warn({ error: errorMessage(error) }, "removing old metrics failed"),
      );
  }
}
