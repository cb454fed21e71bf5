/**
 * Polls the cluster state once for all connected browsers, and sends them the changes since the
 * previous poll.
 */

import type { Backend } from "../backend/backend.ts";
import { after, type Clock } from "../lib/clock.ts";
import { encodeInChunks } from "../lib/text-chunks.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { NodeLoad } from "../model/node.ts";
import { loadPollIntervalMs, pollIntervalMs } from "./limits.ts";
import { Message } from "./message.ts";
import type { OutageProbe } from "./outage.ts";
import {
  diffOverviews,
  type OverviewEntries,
  type OverviewMaps,
  OverviewWriter,
  overviewText,
  writeRoutes,
} from "./overview.ts";
import type { Outage, Overview, OverviewChange } from "./page/overview.ts";
import { StackRowReader } from "./stack-rows.ts";

export type FeedMessage =
  | { readonly kind: "overview"; readonly overview: Overview }
  | { readonly kind: "change"; readonly change: OverviewChange }
  /**
   * Reports why the cluster state cannot be read. `ageMs` is the time since it was last read. The
   * next message of another kind ends the outage.
   */
  | { readonly kind: "outage"; readonly outage: Outage; readonly ageMs?: number };
const slowReadMs = 1_500;

type Viewer = (message: Message) => void;

export interface FeedOptions {
  readonly backend: Backend;
  readonly clock: Clock;
  readonly outages: Pick<OutageProbe, "describe" | "startProbe">;
  /** Waits for all committed changes, and rejects without a quorum. A user's backend does neither. */
  readonly synchronize: () => Promise<unknown>;
}

export class Feed {
  readonly #options: FeedOptions;
  readonly #backend: Backend;
  readonly #clock: Clock;
  readonly #viewers = new Set<Viewer>();
  /** Viewers that are waiting for the full overview. They receive no changes until then. */
  readonly #newViewers = new Set<Viewer>();
  readonly #writer = new OverviewWriter();
  readonly #stacks: StackRowReader;
  #lastOverview: OverviewMaps | null = null;
  /** The cached full overview for new viewers, or null if it must be serialized again. */
  #snapshot: Message | null = null;
  #lastReadAt = 0;
  #isPolling = false;
  #loads: ReadonlyMap<string, NodeLoad> = new Map();
  #routes: OverviewMaps["routes"] = new Map();
  #loadsReadAt = 0;
  #cancelPoll: () => void = () => {};

  constructor(options: FeedOptions) {
    this.#options = options;
    this.#backend = options.backend;
    this.#clock = options.clock;
    this.#stacks = new StackRowReader(options.backend.stacks);
  }

  /**
   * Sends the full overview as soon as it is available, followed by every change. Returns a
   * function that unsubscribes the viewer.
   */
  watch(viewer: Viewer): () => void {
    this.#viewers.add(viewer);
    if (this.#lastOverview !== null && this.#snapshot !== null) viewer(this.#snapshot);
    else this.#newViewers.add(viewer);
    if (!this.#isPolling) void this.#poll();
    return () => {
      this.#viewers.delete(viewer);
      this.#newViewers.delete(viewer);
      if (this.#viewers.size > 0) return;
      this.#cancelPoll();
      this.#lastOverview = null;
    };
  }

  async #poll(): Promise<void> {
    this.#isPolling = true;
    this.#cancelPoll();
    const startedAt = this.#clock.now();
    try {
      await this.#publish(await runInSlices(this.#writer.write(await this.#readRows())));
    } catch (error) {
      this.#lastOverview = null;
      const outage = await this.#options.outages.describe(error);
      this.#broadcast(
        serialize({ kind: "outage", outage, ageMs: this.#clock.now() - this.#lastReadAt }),
      );
    }
    this.#isPolling = false;
    if (this.#viewers.size === 0) {
      this.#lastOverview = null;
      return;
    }
    this.#cancelPoll = this.#clock.wakeAt(
      after(startedAt, pollIntervalMs),
      () => void this.#poll(),
    );
  }

  async #publish(current: OverviewMaps): Promise<void> {
    const last = this.#lastOverview;
    const change = last === null ? null : await runInSlices(diffOverviews(last, current));
    if (change === null || change.size > 0) {
      this.#snapshot = null;
      const message = change === null ? null : await serializeInSlices("change", change);
      for (const viewer of this.#viewers) {
        if (message === null) this.#newViewers.add(viewer);
        else if (!this.#newViewers.has(viewer)) viewer(message);
      }
    }
    this.#lastOverview = current;
    this.#lastReadAt = this.#clock.now();
    if (this.#newViewers.size === 0) return;
    const snapshot =
      this.#snapshot ?? (await serializeInSlices("overview", new Map(Object.entries(current))));
    this.#snapshot = snapshot;
    for (const viewer of this.#newViewers) viewer(snapshot);
    this.#newViewers.clear();
  }

  #broadcast(message: Message): void {
    for (const viewer of this.#viewers) viewer(message);
  }

  /** Refreshes node load and routes in the background, so that a slow leader does not delay the overview. */
  #refreshLoads(): void {
    const now = this.#clock.now();
    if (Math.abs(now - this.#loadsReadAt) < loadPollIntervalMs) return;
    this.#loadsReadAt = now;
    this.#backend.nodes.loads().then(
      (loads) => {
        this.#loads = loads;
      },
      () => {
        this.#loads = new Map();
      },
    );
    this.#backend.http
      .routes()
      .then(({ Routes }) => runInSlices(writeRoutes(Routes, now)))
      .then(
        (routes) => {
          this.#routes = routes;
        },
        () => {
          this.#routes = new Map();
        },
      );
  }

  async #readRows() {
    const { synchronize, outages } = this.#options;
    // If the read is slow, the other managers are checked while it is still waiting for a quorum.
    const probeAt = after(this.#clock.now(), slowReadMs);
    await synchronize().finally(this.#clock.wakeAt(probeAt, () => outages.startProbe()));
    this.#refreshLoads();
    const { nodes, services, tasks, networks, secrets, configs } = this.#backend;
    const [nodeRows, managers, serviceRows, taskRows, networkRows, secretRows, configRows] =
      await Promise.all([
        nodes.list(),
        nodes.managers(),
        services.list(),
        tasks.list(),
        networks.list(),
        secrets.list(),
        configs.list(),
      ]);
    return {
      nodes: nodeRows,
      managers,
      services: serviceRows,
      health: await services.health(null),
      tasks: taskRows,
      loads: this.#loads,
      routes: this.#routes,
      stacks: await this.#stacks.read(serviceRows, this.#clock.now()),
      networks: networkRows,
      secrets: secretRows,
      configs: configRows,
      volumes: await this.#backend.managedVolumes.list(),
    };
  }
}

function serialize(message: FeedMessage): Message {
  return new Message(`data: ${JSON.stringify(message)}\n\n`);
}

async function serializeInSlices(
  kind: "overview" | "change",
  rows: OverviewEntries,
): Promise<Message> {
  function* parts(): Iterable<string> {
    yield `data: {"kind":"${kind}","${kind}":`;
    yield* overviewText(rows);
    yield "}\n\n";
  }
  return await Message.compressed(await runInSlices(encodeInChunks(parts())));
}
