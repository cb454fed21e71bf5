/**
 * The faults of the `exclusive` scenario. They outlast a lease, and they combine the events that a
 * lease must survive. The nemesis adds its own faults.
 */
import { leaseDurationMs } from "../../src/model/exclusive.ts";
import type { Cluster } from "../cluster.ts";
import type { Machine } from "../machine.ts";
import type { SimRandom } from "../random.ts";

/** The rates of the clocks that measure leases, relative to the leader's clock. */
const clockRates = [0.95, 0.95, 1, 1.05];
/** The durations of faults, as multiples of the lease of a task on the affected node. */
const durationFactors = [0.4, 1.5, 1.5, 1.5];
/** The lease that is assumed for a task without one, in ms. */
const defaultLeaseMs = 10_000;
/** The maximum time between two faults, in ms. */
const calmMsMax = 8_000;
/**
 * How long a grant is delayed, as a part of the lease. The delay exceeds the leader's margin, but
 * ends before the stop signal is due.
 */
const delayFactor = 0.45;
/** The time in which a node sends at least one request, in ms. */
const requestMs = 1_200;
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
      const { machines, rows } = this.#cluster;
      const busy = machines.filter(({ executor }) => executor.running().length > 0);
      const node = this.#random.pick(busy.length > 0 ? busy : machines);
      const leasesMs = node.executor
        .running()
        .map((id) => leaseDurationMs(rows.tasks.get(id)?.serviceLabels ?? {}) ?? 0);
      const leaseMs = Math.max(defaultLeaseMs, ...leasesMs);
      const durationMs = leaseMs * this.#random.pick(durationFactors);
      this.#inject(node, durationMs, leaseMs * delayFactor);
      this.#after(durationMs, () => this.start(until));
    });
  }

  #inject(node: Machine, durationMs: number, delayMs: number): void {
    const { machines, network, world } = this.#cluster;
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
        // The daemon is paused with a grant in its socket, and reads the grant much later.
        for (const { host } of machines.filter((other) => other !== node)) {
          network.stall(host, node.host, world.after(requestMs));
          this.#after(requestMs - 1, () => {
            node.pause(delayMs);
            network.stall(node.host, host, world.after(2 * delayMs));
          });
        }
        this.#after(requestMs + delayMs + 100, () => this.#partition([node], durationMs));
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
