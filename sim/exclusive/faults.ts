/**
 * The faults of the `exclusive` scenario. They outlast a lease, and they combine the events that a
 * lease must survive. The nemesis adds its own faults.
 */
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../machine.ts";
import type { SimRandom } from "../random.ts";

/** The rates of the clocks that measure leases, relative to the leader's clock. */
const clockRates = [0.95, 0.95, 1, 1.05];
/** The durations of faults, in ms. */
const durationsMs = [5_000, 16_000, 28_000, 75_000];
/** The maximum time between two faults, in ms. */
const calmMsMax = 8_000;
/** How long messages are delayed before a partition, in ms. It exceeds the leader's margin. */
const delayMs = 4_500;
/** How long a leader is paused, in ms. */
const pauseMs = 9_000;

export class LeaseFaults {
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  #until = 0;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("lease faults");
    for (const { executor } of cluster.machines) executor.clockRate = this.#random.pick(clockRates);
  }

  /** Injects one fault after another until the time `until`. */
  start(until: number): void {
    this.#until = until;
    this.#after(this.#random.between(2_000, calmMsMax), () => {
      const durationMs = this.#random.pick(durationsMs);
      this.#inject(durationMs);
      this.#after(durationMs, () => this.start(until));
    });
  }

  #inject(durationMs: number): void {
    const { machines, network, world } = this.#cluster;
    const node = this.#random.pick(machines);
    const manager = this.#cluster.leader();
    const leader = manager === null ? node : this.#cluster.getMachine(manager);
    const faults: readonly (() => void)[] = [
      () => this.#partition([node], durationMs),
      () => this.#partition([node, leader], durationMs),
      () => node.pause(durationMs),
      () => {
        node.crash();
        this.#after(durationMs, () => node.start());
      },
      () => {
        // The node restarts from its own database while it cannot reach a manager.
        node.powerOff();
        this.#partition([node], durationMs);
        this.#after(durationMs * 0.9, () => node.start());
      },
      () => {
        // The leader changes while it waits for the node's leases.
        this.#partition([node], durationMs);
        this.#after(durationMs / 4, () => leader.crash());
        this.#after(durationMs / 2, () => leader.start());
      },
      () => {
        // The last grants arrive long after the leader has recorded them.
        for (const { host } of machines) {
          if (host !== node.host) network.stall(host, node.host, world.after(delayMs));
        }
        this.#after(delayMs + 10, () => this.#partition([node], durationMs));
      },
      () => {
        // The leader resumes without knowing that it was deposed.
        leader.pause(pauseMs);
        this.#partition([node, leader], durationMs);
      },
    ];
    this.#random.pick(faults)();
  }

  #partition(side: readonly Machine[], durationMs: number): void {
    const { machines, network } = this.#cluster;
    for (const { host } of side) {
      for (const { host: other } of machines.filter((machine) => !side.includes(machine))) {
        network.cut(host, other);
        network.cut(other, host);
        this.#after(durationMs, () => {
          network.restore(host, other);
          network.restore(other, host);
        });
      }
    }
  }

  /** Schedules `work`, unless the fault phase ends first. */
  #after(durationMs: number, work: () => void): void {
    const { world } = this.#cluster;
    const at = world.after(Math.round(durationMs));
    if (at < this.#until) world.schedule(at, "lease fault", work);
  }
}
