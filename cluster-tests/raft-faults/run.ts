/**
 * Performs one run: forms a swarm of managers, starts clients, injects faults from a seed, heals
 * them, and checks the results.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createRandom, type SimRandom } from "../../sim/random.ts";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { bodyOf } from "./answer.ts";
import { objections } from "./checker.ts";
import { History, jepsenText, Order, type Outcome } from "./history.ts";
import { Leadership } from "./leadership.ts";
import { type End, FaultyManager } from "./manager.ts";
import { type FaultKind, Nemesis } from "./nemesis.ts";
import { FaultyNetwork } from "./network.ts";
import { disagreements } from "./raft-logs.ts";
import {
  Connection,
  pause,
  type Register,
  serviceNames,
  serviceSpec,
  Workload,
} from "./workload.ts";

const registersCount = 6;
const clientsPerManager = 2;
/**
 * The number of entries between snapshots, and the number kept afterward. Both are small, so that
 * managers that were down need snapshots.
 */
const snapshotInterval = 100;
const entriesKept = 10;
/**
 * The time limit after the last fault for every manager to serve a linearizable read, in
 * milliseconds.
 */
const recoveryMsMax = 30_000;
/** How long the clients continue after the cluster has recovered, in milliseconds. */
const calmMs = 1_500;
/** The successful operations that a history needs. A busy host takes longer to record them. */
export const historyMin = { operations: 100, ledgerEntries: 5 } as const;

export interface RunOptions {
  readonly managers: 3 | 5;
  readonly seed: number;
  readonly seconds: number;
  /** A new directory for histories and logs. */
  readonly folder: string;
  /** The library that buildFailingSync() built. */
  readonly library: string;
  /** Aborts the run with an error. */
  readonly interruption: AbortSignal;
  /** Called with one line for each action on the cluster. */
  readonly say: (line: string) => void;
}
export interface RunReport {
  readonly managers: number;
  readonly seed: number;
  readonly seconds: number;
  readonly operations: { readonly ok: number; readonly fail: number; readonly unknown: number };
  readonly faults: ReadonlyMap<FaultKind, number>;
  /** The number of terms that had a leader. */
  readonly elections: number;
  readonly registers: { readonly fine: number; readonly all: number };
  readonly ledger: { readonly acknowledged: number; readonly lost: number };
  /** The longest time without an acknowledged write during the fault phase, in milliseconds. */
  readonly longestGapMs: number;
  /** The time from the end of the last fault until every manager responded, in milliseconds. */
  readonly recoveryMs: number;
  /** The invariant violations that were found. */
  readonly violations: readonly string[];
}

/** Performs a run. Afterward, always removes everything except the histories and logs. */
export async function runFaults(options: RunOptions): Promise<RunReport> {
  const run = new Run(options);
  const interrupted = new Promise<never>((_, reject) => {
    options.interruption.addEventListener("abort", () => reject(new Error("interrupted")));
  });
  try {
    return await Promise.race([run.report(), interrupted]);
  } finally {
    await run.destroy();
  }
}

class Run {
  readonly #options: RunOptions;
  readonly #random: SimRandom;
  readonly #managers: FaultyManager[] = [];
  #hub: LoneNode | null = null;
  #leadership: Leadership | null = null;
  #workload: Workload | null = null;
  readonly #violations: string[] = [];
  readonly #startedAt = performance.now();

  constructor(options: RunOptions) {
    this.#options = options;
    this.#random = createRandom(options.seed, `raft faults ${options.managers}`);
  }

  async report(): Promise<RunReport> {
    const { managers: size, seed, seconds, folder } = this.#options;
    await this.#makeCluster();
    const registers = await this.#makeRegisters();
    const random = this.#random.fork("workload");
    const clients = clientsPerManager * size;
    const workload = new Workload({ managers: this.#managers, registers, clients, random });
    this.#workload = workload;
    workload.start();
    const from = performance.now();
    const faults = await this.#faults(workload, registers);
    const to = performance.now();
    const recoveryMs = await this.#recover(registers);
    await pause(calmMs);
    await workload.stop();
    await this.#readAll(workload, registers);
    const lost = await this.#checkLedger(workload);
    await this.#compareStates();
    await this.#stopAll();
    for (const text of await disagreements(this.#managers)) this.#violate(text);
    const wrong = registers.filter(({ history }) => this.#check(history));
    await this.#write(folder, registers, workload);
    const gap = longestGap(workload.acknowledgedAt, from, to);
    const gapFrom = ((gap.at - this.#startedAt) / 1_000).toFixed(2);
    this.#say(
      `the longest time without an acknowledged write, ${gap.ms.toFixed(0)} ms, began at ${gapFrom}`,
    );
    const ops = registers.flatMap(({ history }) => history.ops);
    const outcomes = [...ops, ...workload.ledger].map(({ outcome }) => outcome);
    const count = (wanted: string): number => outcomes.filter((one) => one === wanted).length;
    return {
      managers: size,
      seed,
      seconds,
      operations: {
        ok: count("ok"),
        fail: count("stale") + count("refused"),
        unknown: count("unknown"),
      },
      faults,
      elections: this.#leadership?.terms ?? 0,
      registers: { fine: registers.length - wrong.length, all: registers.length },
      ledger: {
        acknowledged: countSuccesses(workload.ledger),
        lost,
      },
      longestGapMs: gap.ms,
      recoveryMs,
      violations: this.#violations,
    };
  }

  /** Stops and removes everything, and reports what it could not remove. */
  async destroy(): Promise<void> {
    const failures: unknown[] = [];
    const steps = [
      async () => await this.#workload?.stop(),
      async () => await this.#leadership?.stop(),
      ...this.#managers.map((manager) => async () => await manager.destroy()),
      async () => await this.#hub?.destroy(),
    ];
    for (const step of steps) {
      try {
        await step();
      } catch (error) {
        failures.push(error);
      }
    }
    if (failures.length > 0) throw new AggregateError(failures, failures.map(String).join("\n"));
  }

  async #makeCluster(): Promise<void> {
    const { managers: size, folder, library } = this.#options;
    // The bridge is on a node without a daemon, so no manager's firewall sees the others' packets.
    const hub = await LoneNode.create("rf-switch", 254);
    this.#hub = hub;
    for (let index = 0; index < size; index += 1) {
      const name = `rf-m${index + 1}`;
      const logPath = join(folder, `${name}.log`);
      const onEnd = ({ code, signal, said }: End) =>
        this.#violate(`${name} ended by itself with ${code ?? signal}: ${said}`);
      const options = { index, name, hub, logPath, library, onEnd };
      this.#managers.push(await FaultyManager.create(options));
    }
    this.#leadership = new Leadership(this.#managers, (text) => this.#violate(text));
    this.#leadership.start();
    await Promise.all(this.#managers.map((manager) => manager.answers()));
    await this.#join();
    this.#say(`${size} managers are one swarm`);
  }

  async #join(): Promise<void> {
    const [first, ...others] = this.#managers;
    if (first === undefined) return;
    const port = 2377;
    const listen = { ListenAddr: `0.0.0.0:${port}` };
    const init = await first.ask("POST", "/swarm/init", {
      ...listen,
      AdvertiseAddr: first.node.address,
      Spec: {
        Raft: { SnapshotInterval: snapshotInterval, LogEntriesForSlowFollowers: entriesKept },
      },
    });
    bodyOf(init, "swarm init");
    const swarm = JSON.parse(bodyOf(await first.ask("GET", "/swarm"), "GET /swarm")) as {
      JoinTokens: { Manager: string };
    };
    for (const manager of others) {
      const answer = await manager.ask("POST", "/swarm/join", {
        ...listen,
        AdvertiseAddr: manager.node.address,
        RemoteAddrs: [`${first.node.address}:${port}`],
        JoinToken: swarm.JoinTokens.Manager,
      });
      bodyOf(answer, `swarm join of ${manager.name}`);
    }
    await until("every manager to be a voter", async () => {
      const voters = this.#leadership?.proposed("add-voter") ?? 0;
      return voters >= others.length ? true : null;
    });
  }

  async #makeRegisters(): Promise<Register[]> {
    const order = new Order();
    const registers: Register[] = [];
    for (let number = 1; number <= registersCount; number += 1) {
      const name = `register-${number}`;
      const manager = this.#managers[number % this.#managers.length];
      const answer = await manager?.ask("POST", "/services/create", serviceSpec(name, null));
      if (answer === undefined) continue;
      const { ID } = JSON.parse(bodyOf(answer, `creating ${name}`, 201)) as { ID: string };
      registers.push({ id: ID, history: new History(name, order) });
    }
    return registers;
  }

  async #faults(
    workload: Workload,
    registers: readonly Register[],
  ): Promise<ReadonlyMap<FaultKind, number>> {
    const nemesis = new Nemesis({
      managers: this.#managers,
      network: new FaultyNetwork(this.#managers.map(({ node }) => node)),
      random: this.#random.fork("nemesis"),
      seconds: this.#options.seconds,
      leader: () => this.#leadership?.current() ?? null,
      nextAcknowledged: async (ms) => await workload.nextAcknowledged(ms),
      hasEnoughHistory: () =>
        countSuccesses(registers.flatMap(({ history }) => history.ops)) >= historyMin.operations &&
        countSuccesses(workload.ledger) >= historyMin.ledgerEntries,
      say: (line) => this.#say(line),
      violation: (text) => this.#violate(text),
    });
    await nemesis.run();
    this.#say("all is healed");
    return nemesis.counts;
  }

  /**
   * Waits until every manager serves a linearizable read, and returns how long that took, in
   * milliseconds.
   */
  async #recover(registers: readonly Register[]): Promise<number> {
    const from = performance.now();
    const [register] = registers;
    const recovered = this.#managers.map(async (manager) => {
      const answered = until(
        `${manager.name} to answer`,
        async () => {
          const answer = await manager.ask("GET", `/services/${register?.id}`, null, 3_000);
          return answer.kind === "answered" && answer.status === 200 ? true : null;
        },
        recoveryMsMax,
      );
      await Promise.all([manager.answers(), answered]).catch((error: unknown) =>
        this.#violate(`no recovery after the last fault: ${String(error)}`),
      );
    });
    await Promise.all(recovered);
    return performance.now() - from;
  }

  /** Reads every register on every manager, as a client would. */
  async #readAll(workload: Workload, registers: readonly Register[]): Promise<void> {
    for (const [home, manager] of this.#managers.entries()) {
      const connection = new Connection(this.#managers, home, this.#random);
      const process = workload.newProcess();
      for (const register of registers) {
        const op = await workload.read(connection, process, register);
        if (op.outcome !== "ok")
          this.#violate(`${manager.name} did not answer the last read of ${register.history.name}`);
      }
      connection.close();
    }
  }

  /**
   * Checks that every manager has every acknowledged service and no rejected one. Returns the
   * number of lost services.
   */
  async #checkLedger(workload: Workload): Promise<number> {
    const lost = new Set<string>();
    for (const manager of this.#managers) {
      const names = await this.#seen(() => serviceNames(manager));
      if (names === null) continue;
      for (const { name, outcome, answer } of workload.ledger) {
        const has = names.has(name);
        if (outcome === "ok" && !has) {
          lost.add(name);
          this.#violate(`${name} was acknowledged, and ${manager.name} does not have it`);
        }
        if ((outcome === "refused" || outcome === "stale") && has)
          this.#violate(`${name} was refused, and ${manager.name} has it: ${answer}`);
      }
    }
    return lost.size;
  }

  /**
   * Checks that the rows that users wrote are identical on all managers, including their versions.
   */
  async #compareStates(): Promise<void> {
    for (const path of ["/services", "/swarm"]) {
      const seen = new Map<string, string[]>();
      for (const manager of this.#managers) {
        const text = await this.#seen(async () =>
          bodyOf(await manager.ask("GET", path), `GET ${path} of ${manager.name}`),
        );
        if (text === null) continue;
        const parsed: unknown = JSON.parse(text);
        const rows = Array.isArray(parsed) ? parsed.map((row) => JSON.stringify(row)).sort() : text;
        const key = String(rows);
        seen.set(key, [...(seen.get(key) ?? []), manager.name]);
      }
      if (seen.size > 1)
        this.#violate(`${path} differs: ${[...seen.values()].map(String).join(" | ")}`);
    }
  }

  async #stopAll(): Promise<void> {
    await Promise.all(
      this.#managers.map(async (manager) => {
        const end = await manager.stop("TERM");
        if (manager.node.isRunning)
          this.#violate(`${manager.name} does not end when it is told to`);
        // A daemon that exited earlier has already been reported.
        if (end !== null && end.code !== 0)
          this.#violate(
            `${manager.name} did not end in order: ${end.code ?? end.signal} ${end.said}`,
          );
      }),
    );
  }

  #check(history: History): boolean {
    const found = objections(history.name, history.ops);
    for (const text of found) this.#violate(text);
    return found.length > 0;
  }

  async #write(folder: string, registers: readonly Register[], workload: Workload): Promise<void> {
    for (const { history } of registers) {
      await writeFile(join(folder, `${history.name}.log`), jepsenText(history.ops));
      await writeFile(join(folder, `${history.name}.json`), JSON.stringify(history.ops));
    }
    await writeFile(join(folder, "ledger.json"), JSON.stringify(workload.ledger, null, 1));
    const failures = [...workload.failures].sort((a, b) => b[1] - a[1]);
    await writeFile(
      join(folder, "failures.txt"),
      `${failures.map(([text, count]) => `${count} ${text}`).join("\n")}\n`,
    );
    await writeFile(join(folder, "violations.txt"), `${this.#violations.join("\n")}\n`);
  }

  /**
   * Reads from a manager after the run. If the read fails, records a violation and returns null.
   */
  async #seen<T>(look: () => Promise<T>): Promise<T | null> {
    try {
      return await look();
    } catch (error) {
      this.#violate(`no answer after the last fault: ${String(error)}`);
      return null;
    }
  }

  #violate(text: string): void {
    this.#say(`VIOLATION: ${text}`);
    this.#violations.push(text);
  }

  #say(line: string): void {
    const seconds = ((performance.now() - this.#startedAt) / 1_000).toFixed(2).padStart(6);
    this.#options.say(`${seconds} ${line}`);
  }
}

function countSuccesses(operations: readonly { readonly outcome: Outcome | null }[]): number {
  return operations.filter(({ outcome }) => outcome === "ok").length;
}

/** Returns the longest gap between consecutive `times` within [from, to], and its start. */
function longestGap(
  times: readonly number[],
  from: number,
  to: number,
): { readonly ms: number; readonly at: number } {
  const inside = [...times].sort((a, b) => a - b).filter((time) => time > from && time < to);
  let longest = { ms: 0, at: from };
  let last = from;
  for (const time of [...inside, to]) {
    if (time - last > longest.ms) longest = { ms: time - last, at: last };
    last = time;
  }
  return longest;
}
