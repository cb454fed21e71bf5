/**
 * Injects the faults of a fault mix into a cluster, one after another. Each fault is repaired on
 * its own schedule.
 */
import type { Cluster } from "./cluster.ts";
import { noTaskChaos } from "./executor.ts";
import type { Fault } from "./fault-mix.ts";
import type { Machine } from "./machine.ts";
import type { SimRandom } from "./random.ts";

/** The maximum durations of a partition, a pause and an outage, in ms. */
const partitionMsMax = 12_000;
const pauseMsMax = 5_000;
const downMsMax = 10_000;
/**
 * The maximum time that a node stays silent, in ms. It exceeds the data waits that the workload
 * configures.
 */
const silenceMsMax = 45_000;
/** The sizes of wall clock jumps, in ms. A jump may be forward or backward. */
const jumpsMs = [5_000, 60_000, 3_600_000];

export interface FaultCounts {
  crashes: number;
  powerOffs: number;
  pauses: number;
  clockJumps: number;
  partitions: number;
  syncErrors: number;
  others: number;
}

export class Nemesis {
  readonly #cluster: Cluster;
  readonly #random: SimRandom;
  #active = false;
  readonly counts: FaultCounts = {
    crashes: 0,
    powerOffs: 0,
    pauses: 0,
    clockJumps: 0,
    partitions: 0,
    syncErrors: 0,
    others: 0,
  };

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#random = cluster.random.fork("nemesis");
  }

  /** Starts injecting faults until heal() is called. */
  start(): void {
    this.#active = true;
    const { mix, machines } = this.#cluster;
    this.#randomizeConditions();
    for (const machine of machines) {
      machine.disk.saveLatencyMsMax = mix.diskMsMax;
      machine.executor.chaos = mix.tasks;
    }
    if (mix.faultIntervalMs > 0) this.#scheduleNextFault();
  }

  /** Repairs all faults, so that every machine is running, connected and healthy. */
  heal(): void {
    this.#active = false;
    const { network, machines } = this.#cluster;
    network.heal();
    Object.assign(network.conditions, { lossPerMille: 0, duplicatePerMille: 0, delayMsMax: 2 });
    for (const machine of machines) {
      machine.disk.saveLatencyMsMax = 2;
      machine.executor.chaos = noTaskChaos;
      machine.disk.cancelSyncFailure();
      machine.setClockOffset(0);
      machine.conditions.set(null);
      if (machine.process !== null) machine.process.pausedUntil = 0;
      machine.start();
    }
  }

  /**
   * Permanently powers off machines that the cluster can lose: fewer than half of the voters, and
   * some of the workers. Returns their number.
   */
  loseMinority(): number {
    const { machines } = this.#cluster;
    const voters = this.#cluster.leader()?.raft.status().membership.voters ?? [];
    const managers = machines.filter((machine) => machine.raftId !== null);
    const workers = machines.filter((machine) => machine.raftId === null);
    const victims = [
      ...this.#pickSome(managers, Math.floor((voters.length - 1) / 2)),
      ...this.#pickSome(workers, workers.length - 1),
    ];
    for (const machine of victims) machine.powerOff();
    return victims.length;
  }

  #pickSome(machines: readonly Machine[], atMost: number): readonly Machine[] {
    const count = atMost <= 0 ? 0 : this.#random.between(0, atMost);
    return this.#shuffled(machines).slice(0, count);
  }

  #shuffled<T>(items: readonly T[]): T[] {
    const rest = [...items];
    const shuffled: T[] = [];
    while (rest.length > 0) shuffled.push(...rest.splice(this.#random.below(rest.length), 1));
    return shuffled;
  }

  #schedule(durationMs: number, label: string, work: () => void): void {
    const { world } = this.#cluster;
    world.schedule(world.after(durationMs), label, () => {
      if (this.#active) work();
    });
  }

  #scheduleNextFault(): void {
    const { mix } = this.#cluster;
    this.#schedule(this.#random.between(1, 2 * mix.faultIntervalMs), "nemesis", () => {
      this.#inject(this.#random.pick(mix.faults));
      this.#scheduleNextFault();
    });
  }

  #inject(fault: Fault): void {
    const { machines, world } = this.#cluster;
    const machine = this.#random.pick(machines);
    world.addToTrace(fault);
    switch (fault) {
      case "crash":
        this.#crash(machine);
        return;
      case "crash-leader":
        this.#crash(this.#leader() ?? machine);
        return;
      case "power-off":
        this.counts.powerOffs += 1;
        machine.powerOff();
        this.#schedule(this.#random.between(100, downMsMax), "power-on", () => machine.start());
        return;
      case "roll":
        this.#rollingRestart();
        return;
      case "stop-daemon":
      case "long-pause":
      case "cut-off":
      case "flap":
        this.#silence(fault, machine);
        return;
      case "pause":
        this.counts.pauses += 1;
        machine.pause(this.#random.between(50, pauseMsMax));
        return;
      case "clock-jump":
        this.#jumpClock(this.#random.chance(500) ? (this.#leader() ?? machine) : machine);
        return;
      case "sync-error":
        if (machine.manager === null) return;
        this.counts.syncErrors += 1;
        machine.disk.failNextSync();
        this.#schedule(this.#random.between(1_000, downMsMax), "restart", () => machine.start());
        return;
      case "slow-disk": {
        this.counts.others += 1;
        const before = machine.disk.saveLatencyMsMax;
        machine.disk.saveLatencyMsMax = this.#random.between(10, 500);
        this.#schedule(this.#random.between(100, partitionMsMax), "fast-disk", () => {
          machine.disk.saveLatencyMsMax = before;
        });
        return;
      }
      case "split":
        this.#split(1_000);
        return;
      case "one-way":
        this.#split(500);
        return;
      case "bridge":
        this.#bridge();
        return;
      case "isolate-leader":
        this.#isolate(this.#leader() ?? machine, true, true);
        return;
      case "deaf-leader":
        this.#isolate(this.#leader() ?? machine, this.#random.chance(500), false);
        return;
      case "clog": {
        this.counts.others += 1;
        const { network } = this.#cluster;
        const until = world.after(this.#random.between(50, partitionMsMax / 4));
        network.stall(machine.host, this.#random.pick(machines).host, until);
        return;
      }
      case "conditions":
        this.counts.others += 1;
        this.#randomizeConditions();
        return;
      case "transfer": {
        const leader = this.#cluster.leader();
        const voters = leader?.raft.status().membership.voters ?? [];
        if (leader === null || voters.length === 0) return;
        this.counts.others += 1;
        leader.raft.transferLeadership(this.#random.pick(voters));
        return;
      }
      case "node-condition":
        this.counts.others += 1;
        machine.conditions.set(this.#random.pick(["avoid", "block", "block"]));
        this.#schedule(this.#random.between(100, silenceMsMax), "node-well", () =>
          machine.conditions.set(null),
        );
        return;
      case "promote-demote":
        // The workload performs role changes, because they are user requests.
        return;
      default:
        fault satisfies never;
    }
  }

  #silence(fault: "stop-daemon" | "long-pause" | "cut-off" | "flap", machine: Machine): void {
    const durationMs = this.#random.between(1_000, silenceMsMax);
    if (fault === "stop-daemon") {
      this.counts.crashes += 1;
      void machine.stop().then(() => {
        if (this.#active) this.#schedule(durationMs, "restart", () => machine.start());
        else machine.start();
      });
    } else if (fault === "long-pause") {
      this.counts.pauses += 1;
      machine.pause(Math.round(durationMs / 3));
    } else if (fault === "cut-off") {
      this.#isolate(machine, this.#random.chance(500), this.#random.chance(600), durationMs);
    } else {
      const periodMs = this.#random.between(2_000, 10_000);
      for (let atMs = 0; atMs < durationMs; atMs += periodMs) {
        this.#schedule(atMs, "flap", () => this.#isolate(machine, true, true, periodMs * 0.7));
      }
    }
  }

  #leader(): Machine | null {
    const leader = this.#cluster.leader();
    return leader === null ? null : this.#cluster.getMachine(leader);
  }

  #crash(machine: Machine): void {
    this.counts.crashes += 1;
    machine.crash();
    this.#schedule(this.#random.between(20, downMsMax), "restart", () => machine.start());
  }

  #jumpClock(machine: Machine): void {
    this.counts.clockJumps += 1;
    machine.setClockOffset(this.#random.pick(jumpsMs) * this.#random.pick([1, -1]));
    this.#schedule(this.#random.between(200, partitionMsMax), "clock-right", () =>
      machine.setClockOffset(0),
    );
  }

  /** Restarts every daemon in turn, as a rolling upgrade does. */
  #rollingRestart(): void {
    for (const [index, machine] of this.#cluster.machines.entries()) {
      this.#schedule(index * 1_500 + 1, "roll", () => {
        this.counts.crashes += 1;
        machine.crash();
        this.#schedule(this.#random.between(100, 1_000), "restart", () => machine.start());
      });
    }
  }

  /**
   * Splits the machines into two random groups, and cuts each directed link between them with
   * probability `perMille` / 1000.
   */
  #split(perMille: number): void {
    const { machines } = this.#cluster;
    const shuffled = this.#shuffled(machines);
    const count = this.#random.between(1, Math.max(1, shuffled.length - 1));
    const pairs: [string, string][] = [];
    for (const source of shuffled.slice(0, count)) {
      for (const other of shuffled.slice(count)) {
        if (this.#random.chance(perMille)) pairs.push([source.host, other.host]);
        if (this.#random.chance(perMille)) pairs.push([other.host, source.host]);
      }
    }
    this.#cut(pairs);
  }

  /** Splits the machines into two halves that are connected only through one machine. */
  #bridge(): void {
    const shuffled = this.#shuffled(this.#cluster.machines);
    shuffled.pop();
    const half = Math.floor(shuffled.length / 2);
    const pairs: [string, string][] = [];
    for (const source of shuffled.slice(0, half)) {
      for (const other of shuffled.slice(half)) {
        pairs.push([source.host, other.host], [other.host, source.host]);
      }
    }
    this.#cut(pairs);
  }

  #isolate(
    machine: Machine,
    cutsOutbound: boolean,
    cutsBothDirections: boolean,
    durationMs?: number,
  ): void {
    const pairs: [string, string][] = [];
    for (const other of this.#cluster.machines) {
      if (other === machine) continue;
      if (cutsOutbound || cutsBothDirections) pairs.push([machine.host, other.host]);
      if (!cutsOutbound || cutsBothDirections) pairs.push([other.host, machine.host]);
    }
    this.#cut(pairs, durationMs);
  }

  #cut(
    pairs: readonly (readonly [string, string])[],
    durationMs = this.#random.between(200, partitionMsMax),
  ): void {
    const { network } = this.#cluster;
    this.counts.partitions += 1;
    for (const [from, to] of pairs) network.cut(from, to);
    this.#schedule(Math.round(durationMs), "mend", () => {
      for (const [from, to] of pairs) network.restore(from, to);
    });
  }

  #randomizeConditions(): void {
    const { mix, network } = this.#cluster;
    Object.assign(network.conditions, {
      lossPerMille: this.#random.between(0, mix.lossPerMilleMax),
      duplicatePerMille: this.#random.between(0, mix.duplicatePerMilleMax),
      delayMsMax: this.#random.between(1, mix.delayMsMax),
    });
  }
}
