/**
 * Polls the cluster state once for all connected browsers, and sends them the changes since the
 * previous poll.
 */

import type { Backend } from "../backend/backend.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { NodeLoad } from "../model/node.ts";
import { loadPollIntervalMs, pollIntervalMs } from "./limits.ts";
import { Message } from "./message.ts";
import {
  diffOverviews,
  type OverviewEntries,
  type OverviewMaps,
  OverviewWriter,
  overviewText,
} from "./overview.ts";
import type { Overview, OverviewChange } from "./page/overview.ts";

export type FeedMessage =
  | { readonly kind: "overview"; readonly overview: Overview }
  | { readonly kind: "change"; readonly change: OverviewChange }
  /**
   * Reports why the cluster state cannot be read. The next message of another kind clears the
   * error.
   */
  | { readonly kind: "trouble"; readonly message: string };
type Viewer = (message: Message) => void;

export class Feed {
  readonly #backend: Backend;
  readonly #clock: Clock;
  readonly #viewers = new Set<Viewer>();
  /** Viewers that are waiting for the full overview. They receive no changes until then. */
  readonly #newViewers = new Set<Viewer>();
  readonly #writer = new OverviewWriter();
  #lastOverview: OverviewMaps | null = null;
  /** The cached full overview for new viewers, or null if it must be serialized again. */
  #snapshot: Message | null = null;
  #lastError = "";
  #isPolling = false;
  #loads: ReadonlyMap<string, NodeLoad> = new Map();
  #loadsReadAt = 0;
  #cancelPoll: () => void = () => {};

  constructor(backend: Backend, clock: Clock) {
    this.#backend = backend;
    this.#clock = clock;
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
      const message = errorMessage(error);
      if (message !== this.#lastError) this.#broadcast(serialize({ kind: "trouble", message }));
      this.#lastError = message;
      this.#lastOverview = null;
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
    this.#lastError = "";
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

  /** Refreshes node load in the background, so that a slow leader does not delay the overview. */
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
  }

  async #readRows() {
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
      tasks: taskRows,
      loads: this.#loads,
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
  const text = await runInSlices(overviewText(rows));
  return await Message.compressed(`data: {"kind":"${kind}","${kind}":${text}}\n\n`);
}
