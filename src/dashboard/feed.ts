/** One look at the cluster for all browsers that watch it, and what has changed since the last. */

import type { Backend } from "../backend/backend.ts";
import { after, type Clock } from "../lib/clock.ts";
import { errorMessage } from "../lib/errors.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { NodeLoad } from "../model/node.ts";
import { loadEveryMs, lookEveryMs } from "./limits.ts";
import { Message } from "./message.ts";
import {
  changeBetween,
  type OverviewEntries,
  type OverviewMaps,
  OverviewWriter,
  overviewText,
} from "./overview.ts";
import type { Overview, OverviewChange } from "./page/overview.ts";

export type FeedMessage =
  | { readonly kind: "overview"; readonly overview: Overview }
  | { readonly kind: "change"; readonly change: OverviewChange }
  /** The cluster cannot be read, and why; the next message of another kind says that it can again. */
  | { readonly kind: "trouble"; readonly message: string };
type Viewer = (message: Message) => void;

export class Feed {
  readonly #backend: Backend;
  readonly #clock: Clock;
  readonly #viewers = new Set<Viewer>();
  /** Viewers that wait for the whole overview. They get no changes until then. */
  readonly #newViewers = new Set<Viewer>();
  readonly #writer = new OverviewWriter();
  #last: OverviewMaps | null = null;
  /** The whole for those who come next; null: to be written. */
  #whole: Message | null = null;
  #trouble = "";
  #looking = false;
  #loads: ReadonlyMap<string, NodeLoad> = new Map();
  #loadsReadAt = 0;
  #forget: () => void = () => {};

  constructor(backend: Backend, clock: Clock) {
    this.#backend = backend;
    this.#clock = clock;
  }

  /** Tells the whole at once, or as soon as it is known, and each change after that. Returns what ends it. */
  watch(viewer: Viewer): () => void {
    this.#viewers.add(viewer);
    if (this.#last !== null && this.#whole !== null) viewer(this.#whole);
    else this.#newViewers.add(viewer);
    if (!this.#looking) void this.#look();
    return () => {
      this.#viewers.delete(viewer);
      this.#newViewers.delete(viewer);
      if (this.#viewers.size > 0) return;
      this.#forget();
      this.#last = null;
    };
  }

  async #look(): Promise<void> {
    this.#looking = true;
    this.#forget();
    const started = this.#clock.now();
    try {
      await this.#tell(await runInSlices(this.#writer.write(await this.#rows())));
    } catch (error) {
      const message = errorMessage(error);
      if (message !== this.#trouble) this.#send(written({ kind: "trouble", message }));
      this.#trouble = message;
      this.#last = null;
    }
    this.#looking = false;
    if (this.#viewers.size === 0) {
      this.#last = null;
      return;
    }
    this.#forget = this.#clock.wakeAt(after(started, lookEveryMs), () => void this.#look());
  }

  async #tell(now: OverviewMaps): Promise<void> {
    const last = this.#last;
    const change = last === null ? null : await runInSlices(changeBetween(last, now));
    if (change === null || change.size > 0) {
      this.#whole = null;
      const message = change === null ? null : await writtenInSlices("change", change);
      for (const viewer of this.#viewers) {
        if (message === null) this.#newViewers.add(viewer);
        else if (!this.#newViewers.has(viewer)) viewer(message);
      }
    }
    this.#last = now;
    this.#trouble = "";
    if (this.#newViewers.size === 0) return;
    const whole = this.#whole ?? (await writtenInSlices("overview", new Map(Object.entries(now))));
    this.#whole = whole;
    for (const viewer of this.#newViewers) viewer(whole);
    this.#newViewers.clear();
  }

  #send(message: Message): void {
    for (const viewer of this.#viewers) viewer(message);
  }

  /** Reads the nodes' load in the background, so that a slow leader does not hold up the rest. */
  #lookAtLoads(): void {
    const now = this.#clock.now();
    if (Math.abs(now - this.#loadsReadAt) < loadEveryMs) return;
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

  async #rows() {
    this.#lookAtLoads();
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
    };
  }
}

function written(message: FeedMessage): Message {
  return new Message(`data: ${JSON.stringify(message)}\n\n`);
}

async function writtenInSlices(
  kind: "overview" | "change",
  rows: OverviewEntries,
): Promise<Message> {
  const text = await runInSlices(overviewText(rows));
  return await Message.compressed(`data: {"kind":"${kind}","${kind}":${text}}\n\n`);
}
