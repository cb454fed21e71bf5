/**
 * Chooses faults and their timing from a seed. Two lanes run concurrently, one for process and disk
 * faults and one for network faults. Each lane injects all of its faults in random order before
 * repeating any, so that every run covers every kind.
 */

import { readFile, stat } from "node:fs/promises";
import type { SimRandom } from "../../sim/random.ts";
import { until } from "../lib/command.ts";
import type { FaultyManager } from "./manager.ts";
import type { Direction, FaultyNetwork } from "./network.ts";
import { pause } from "./workload.ts";

/** The durations of faults and of the pauses between them, in milliseconds. */
const stoppedMs = { least: 200, most: 6_000 } as const;
const downMs = { least: 0, most: 1_000 } as const;
const partedMs = { least: 500, most: 4_000 } as const;
const fullMs = { least: 1_000, most: 3_000 } as const;
const restMs = { least: 200, most: 1_000 } as const;
/** The number of attempts to inject a fault before it is skipped. */
const attemptsMax = 8;
/**
 * The maximum duration of a fault as a fraction of the run, so that short runs have shorter faults.
 */
const faultPart = 1 / 7;
/** The time limit for a daemon to report that its Raft log has failed or recovered, in milliseconds. */
const reportMs = 15_000;
/** How long to wait for a sync to fail. A manager without a leader has nothing to sync. */
const syncWaitMs = 3_000;
/** How long the next fault waits for starting daemons. */
const settleMs = 8_000;
/** How long a kill waits for a write to be acknowledged, so that it can strike right afterward. */
const writeWaitMs = 1_500;
/** How long the faults continue past the planned time for a history that is too short to judge. */
const overtimeMsMax = 60_000;

export const processFaults = ["kill", "kill-all", "stop", "disk-full", "sync-fails"] as const;
export const networkFaults = ["split", "isolate", "one-way", "half-open", "bridge"] as const;
export type FaultKind = (typeof processFaults)[number] | (typeof networkFaults)[number];

export interface NemesisOptions {
  readonly managers: readonly FaultyManager[];
  readonly network: FaultyNetwork;
  readonly random: SimRandom;
  readonly seconds: number;
  /** Returns the current leader according to the logs, or null if there is none. */
  readonly leader: () => FaultyManager | null;
  /** Resolves when the next write is acknowledged, or after `ms` milliseconds. */
  readonly nextAcknowledged: (ms: number) => Promise<void>;
  /** Returns true once the clients have recorded enough operations to judge. */
  readonly hasEnoughHistory: () => boolean;
  readonly say: (line: string) => void;
  readonly violation: (text: string) => void;
}

export class Nemesis {
  readonly #options: NemesisOptions;
  /** The number of injected faults, by kind. */
  readonly counts: Map<FaultKind, number> = new Map();
  readonly #deadline: number;
  #failed = false;

  constructor(options: NemesisOptions) {
    this.#options = options;
    this.#deadline = performance.now() + options.seconds * 1_000;
  }

  /**
   * Injects faults until the time is up, every kind has occurred, and the history is long enough.
   * All faults are healed when it resolves.
   */
  async run(): Promise<void> {
    const { managers, random } = this.#options;
    // A bridge partition needs two sides that are each a minority.
    const inNetwork = networkFaults.filter((kind) => kind !== "bridge" || managers.length >= 5);
    // If one lane fails, the other heals its current fault and stops.
    const processes = random.fork("processes");
    const lanes = await Promise.allSettled([
      this.#lane(processFaults, processes, async () => await this.#settled(processes)),
      this.#lane(inNetwork, random.fork("network"), async () => {}),
    ]);
    for (const lane of lanes) if (lane.status === "rejected") throw lane.reason;
    await this.#heal();
  }

  /**
   * Usually waits for restarted daemons to come up before the next fault. Sometimes it does not, so
   * that faults also hit starting daemons.
   */
  async #settled(random: SimRandom): Promise<void> {
    if (random.chance(300)) return;
    const areUp = async (): Promise<true | null> => {
      const up = await Promise.all(this.#options.managers.map((manager) => manager.isUp()));
      return up.every(Boolean) ? true : null;
    };
    // A busy host may need longer. In that case, inject the next fault anyway.
    await until("all managers to be up", areUp, settleMs).catch(() => null);
  }

  #isOver(): boolean {
    const overtimeMs = this.#options.hasEnoughHistory() ? 0 : overtimeMsMax;
    return performance.now() >= this.#deadline + overtimeMs;
  }

  async #lane(
    kinds: readonly FaultKind[],
    random: SimRandom,
    before: () => Promise<void>,
  ): Promise<void> {
    try {
      for (let deal = 0; deal === 0 || !this.#isOver(); deal += 1) {
        for (const kind of shuffled(kinds, random)) {
          if (this.#failed || (deal > 0 && this.#isOver())) return;
          // Skip some of these faults, so that a manager is usually available for writes.
          if (kind === "kill-all" && deal > 0 && random.chance(600)) continue;
          await before();
          await this.#inflictOnce(kind, random);
        }
      }
    } catch (error) {
      this.#failed = true;
      throw error;
    }
  }

  /**
   * Retries until the fault is injected, because there is not always a connection to drop or a log
   * to sync.
   */
  async #inflictOnce(kind: FaultKind, random: SimRandom): Promise<void> {
    for (let attempt = 1; attempt <= attemptsMax && !this.#failed; attempt += 1) {
      await pause(this.#between(restMs, random));
      if (!(await this.#inflict(kind, random))) continue;
      this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
      return;
    }
  }

  /** Injects and heals one fault. Returns false if there was no suitable target. */
  async #inflict(kind: FaultKind, random: SimRandom): Promise<boolean> {
    switch (kind) {
      case "kill":
        return await this.#kill([this.#victim(random)], random);
      case "kill-all":
        return await this.#kill(this.#options.managers, random);
      case "stop":
        return await this.#stop(random);
      case "disk-full":
        return await this.#fillDisk(random);
      case "sync-fails":
        return await this.#failSync(random);
      default:
        return await this.#part(kind, random);
    }
  }

  async #kill(victims: readonly FaultyManager[], random: SimRandom): Promise<boolean> {
    // A write that was just acknowledged is the most likely to be lost.
    await this.#options.nextAcknowledged(writeWaitMs);
    this.#options.say(`kill -9 ${names(victims)}`);
    await Promise.all(victims.map((victim) => victim.stop("KILL")));
    await pause(this.#between(downMs, random));
    for (const victim of victims) victim.start();
    return true;
  }

  async #stop(random: SimRandom): Promise<boolean> {
    const victim = this.#victim(random);
    const ms = this.#between(stoppedMs, random);
    this.#options.say(`SIGSTOP ${victim.name} for ${ms} ms`);
    await victim.node.signal("STOP");
    await pause(ms);
    await victim.node.signal("CONT");
    return true;
  }

  /** Fills a manager's disk, and sometimes restarts it. The manager must start and keep running. */
  async #fillDisk(random: SimRandom): Promise<boolean> {
    const victim = this.#victim(random);
    const restarts = random.chance(300);
    this.#options.say(`disk of ${victim.name} full${restarts ? ", kill -9, start on it" : ""}`);
    await victim.answers();
    await victim.fillDisk();
    if (restarts) {
      await victim.stop("KILL");
      victim.start();
      await victim.finishesStarting();
    }
    await pause(this.#between(fullMs, random));
    await victim.freeDisk();
    victim.start();
    return true;
  }

  /**
   * Makes syncs of a Raft log fail. The manager must keep running, report the cause, and open its
   * log again when syncs succeed.
   */
  async #failSync(random: SimRandom): Promise<boolean> {
    const victim = this.#victim(random);
    const mode = random.chance(500) ? "always" : "once";
    this.#options.say(`syncs of ${victim.name} fail: ${mode}`);
    await victim.answers();
    const logFrom = (await stat(victim.logPath)).size;
    await victim.failSyncs(mode);
    await until(
      "a sync",
      async () => ((await victim.failedSyncs()).length > 0 ? true : null),
      syncWaitMs,
    ).catch(() => false);
    await pause(this.#between(downMs, random));
    const segments = (await victim.healSyncs()).filter((path) => path.includes("/segment-"));
    if (segments.length === 0) return false;
    if (segments.length > 1)
      this.#options.violation(`${victim.name} synced a segment again after it failed: ${segments}`);
    const hasRecovered = async (): Promise<true | null> => {
      const said = (await readFile(victim.logPath)).subarray(logFrom).toString();
      return /EIO.*the raft log is writable again/s.test(said) ? true : null;
    };
    await until("the log to recover", hasRecovered, reportMs).catch(() =>
      this.#options.violation(`${victim.name} did not report a failed sync and its recovery`),
    );
    return true;
  }

  async #part(kind: FaultKind, random: SimRandom): Promise<boolean> {
    const { managers, network, say } = this.#options;
    const ms = this.#between(partedMs, random);
    if (kind === "half-open") {
      const victim = this.#victim(random);
      const count = await network.loseConnectionsOf(victim.index);
      say(`${count} connections of ${victim.name} go silent for ${ms} ms`);
      await pause(ms);
      await network.lose([]);
      return count > 0;
    }
    const { what, lost } = partition(kind, managers, this.#victim(random), random);
    say(`${what} for ${ms} ms`);
    await network.lose(lost);
    await pause(ms);
    await network.lose([]);
    return true;
  }

  /** Picks the leader half of the time if there is one, and otherwise a random manager. */
  #victim(random: SimRandom): FaultyManager {
    const leader = this.#options.leader();
    const any = random.pick(this.#options.managers);
    return random.chance(500) && leader !== null ? leader : any;
  }

  #between({ least, most }: { least: number; most: number }, random: SimRandom): number {
    const longest = Math.max(least, Math.min(most, this.#options.seconds * 1_000 * faultPart));
    return random.between(least, Math.round(longest));
  }

  async #heal(): Promise<void> {
    const { managers, network } = this.#options;
    await network.lose([]);
    for (const manager of managers) {
      await manager.healSyncs();
      await manager.freeDisk();
      await manager.node.signal("CONT");
      manager.start();
    }
  }
}

/** Returns the directions in which a partition drops packets. */
function partition(
  kind: FaultKind,
  managers: readonly FaultyManager[],
  victim: FaultyManager,
  random: SimRandom,
): { readonly what: string; readonly lost: readonly Direction[] } {
  const all = managers.map(({ index }) => index);
  const others = all.filter((index) => index !== victim.index);
  if (kind === "isolate")
    return { what: `${victim.name} cut off`, lost: between([victim.index], others) };
  if (kind === "one-way") {
    const deaf = random.chance(500);
    // Cut the links to all other managers half of the time, and otherwise to only one.
    const far = random.chance(500) ? others : [random.pick(others)];
    const lost = far.map((other) =>
      deaf ? { from: other, to: victim.index } : { from: victim.index, to: other },
    );
    const whom = far.length === 1 ? `manager ${(far[0] ?? 0) + 1}` : "all others";
    return { what: `${victim.name} ${deaf ? "does not hear" : "is not heard by"} ${whom}`, lost };
  }
  const order = shuffled(all, random);
  if (kind === "bridge") {
    const [middle = 0, ...rest] = order;
    const half = Math.floor(rest.length / 2);
    const [left, right] = [rest.slice(0, half), rest.slice(half)];
    return {
      what: `only manager ${middle + 1} sees both ${numbers(left)} and ${numbers(right)}`,
      lost: between(left, right),
    };
  }
  const size = random.between(1, Math.floor(all.length / 2));
  const [left, right] = [order.slice(0, size), order.slice(size)];
  return { what: `${numbers(left)} parted from ${numbers(right)}`, lost: between(left, right) };
}

/** Returns both directions of every link between the two groups. */
function between(here: readonly number[], there: readonly number[]): Direction[] {
  return here.flatMap((one) =>
    there.flatMap((other) => [
      { from: one, to: other },
      { from: other, to: one },
    ]),
  );
}

function shuffled<T>(items: readonly T[], random: SimRandom): T[] {
  const left = [...items];
  const dealt: T[] = [];
  while (left.length > 0) dealt.push(...left.splice(random.below(left.length), 1));
  return dealt;
}

function names(managers: readonly FaultyManager[]): string {
  return managers.map(({ name }) => name).join(" ");
}
function numbers(indexes: readonly number[]): string {
  return `{${indexes.map((index) => index + 1).join(" ")}}`;
}
