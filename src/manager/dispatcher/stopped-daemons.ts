/**
 * Watches nodes whose daemon announced that it is stopping. Their containers keep running, so a
 * node is not marked down until the grace period ends or its host stops responding.
 */

import { reachableAt } from "../../features/mesh/model/addresses.ts";
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { isShuttingDown, type Node } from "../../model/node.ts";

/** How long the tasks of a stopped daemon stay in service. */
export const stoppedDaemonGraceMs = 120_000;
/** The interval between probes of the host. A probe times out after the same time. */
export const hostProbeIntervalMs = 1_000;
/** A host that misses this many consecutive probes is considered shut down or unreachable. */
const missedProbesMax = 3;

/** Resolves to true if the host responds at `host:port`. A refused connection is a response. Never rejects. */
export type ProbeHost = (address: string, timeoutMs: number) => Promise<boolean>;

export interface StoppedDaemonsOptions {
  /** A monotonic clock. */
  readonly clock: Clock;
  /** If absent, only the grace period applies. */
  readonly probeHost?: ProbeHost | undefined;
}

interface Watch {
  readonly node: Node;
  readonly until: InstantMs;
  /**
   * The number of consecutive missed probes. It is null until the first response, because a
   * firewall may drop all probes.
   */
  missedProbes: number | null;
  cancel: () => void;
}

export class StoppedDaemons {
  readonly #options: StoppedDaemonsOptions;
  readonly #onLost: (nodeId: string, reason: string) => void;
  readonly #watches = new Map<string, Watch>();

  constructor(options: StoppedDaemonsOptions, onLost: (nodeId: string, reason: string) => void) {
    this.#options = options;
    this.#onLost = onLost;
  }

  /** Starts or stops watching a node, depending on its row. */
  observe(nodeId: string, node: Node | null): void {
    // A node whose host is shutting down still sends heartbeats, which decide when it is down.
    if (node?.state !== "disconnected" || isShuttingDown(node)) {
      this.#watches.get(nodeId)?.cancel();
      this.#watches.delete(nodeId);
    } else if (!this.#watches.has(nodeId)) {
      const until = after(this.#options.clock.now(), stoppedDaemonGraceMs);
      const watch: Watch = { node, until, missedProbes: null, cancel: () => {} };
      this.#watches.set(nodeId, watch);
      this.#check(watch);
    }
  }

  stop(): void {
    for (const nodeId of this.#watches.keys()) this.observe(nodeId, null);
  }

  #check(watch: Watch): void {
    const { clock, probeHost } = this.#options;
    const { id } = watch.node;
    if (clock.now() >= watch.until) {
      this.#onLost(id, "the daemon was stopped and has not started again");
      return;
    }
    if ((watch.missedProbes ?? 0) >= missedProbesMax) {
      this.#onLost(id, "the daemon was stopped and its host does not respond");
      return;
    }
    const next = probeHost === undefined ? watch.until : after(clock.now(), hostProbeIntervalMs);
    const checkAgain = (): void => {
      if (this.#watches.get(id) !== watch) return;
      watch.cancel = clock.wakeAt(next, () => this.#check(watch));
    };
    if (probeHost === undefined) {
      checkAgain();
      return;
    }
    void probeHost(reachableAt(watch.node), hostProbeIntervalMs).then((responds) => {
      if (responds) watch.missedProbes = 0;
      else if (watch.missedProbes !== null) watch.missedProbes += 1;
      checkAgain();
    });
  }
}
