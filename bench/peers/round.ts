/** One round of measurements on one cluster. */
import { setTimeout } from "node:timers/promises";
import { median } from "../peer.ts";
import { type Cluster, managerCount } from "./cluster.ts";
import { readUsage } from "./usage.ts";

const waitMsMax = 300_000;
const idleMs = 10_000;

export class Round {
  readonly #cluster: Cluster;
  readonly #number: number;
  readonly #signal: AbortSignal;

  constructor(cluster: Cluster, number: number, signal: AbortSignal) {
    this.#cluster = cluster;
    this.#number = number;
    this.#signal = signal;
  }

  /** Returns each measurement by its description, and leaves the cluster without tasks. */
  async measure(tasks: number): Promise<Record<string, number>> {
    await this.awaitReady();
    const singles: number[] = [];
    for (const name of ["a", "b", "c"].map((letter) => `one${this.#number}${letter}`)) {
      singles.push(await this.#start(name, 1));
      await this.#remove(name);
    }
    const name = `many${this.#number}`;
    const start = await this.#start(name, tasks);
    await this.#pause(idleMs);
    const before = readUsage(this.#cluster);
    const idleSeconds = await timed(() => this.#pause(idleMs));
    const after = readUsage(this.#cluster);
    const workerLoss = await this.#loseWorker(tasks);
    await this.#remove(name);
    return {
      "start one task (s)": median(singles),
      [`start ${tasks} tasks (s)`]: start,
      "worker loses power, until its tasks run (s)": workerLoss,
      "leader loses power, until the first write (s)": await this.#loseLeader(),
      [`memory with ${tasks} tasks (MiB)`]: after.pssMebibytes,
      [`idle CPU with ${tasks} tasks (cores)`]:
        (after.cpuSeconds - before.cpuSeconds) / idleSeconds,
    };
  }

  async awaitReady(): Promise<void> {
    await this.#poll("all nodes to be ready", 500, () => this.#cluster.isReady());
  }

  async #start(name: string, tasks: number): Promise<number> {
    const cluster = this.#cluster;
    const areRunning = async () => (await cluster.countContainers()) === tasks;
    return await timed(async () => {
      await cluster.create(cluster.first, name, tasks, 10_000);
      await this.#poll(`the tasks of ${name}`, tasks === 1 ? 10 : 100, areRunning);
    });
  }

  async #remove(name: string): Promise<void> {
    await this.#cluster.remove(name);
    const isEmpty = async () => (await this.#cluster.countContainers()) === 0;
    await this.#poll(`the removal of ${name}`, 300, isEmpty);
    await this.#pause(2_000);
  }

  async #loseWorker(tasks: number): Promise<number> {
    const cluster = this.#cluster;
    const workers = cluster.nodes.slice(managerCount);
    const worker = workers[this.#number % workers.length] ?? "";
    if ((await cluster.countContainers([worker])) === 0) {
      throw new Error(`${cluster.engine.name}: the worker has no task to lose; raise --tasks`);
    }
    const others = cluster.nodes.filter((node) => node !== worker);
    const areReplaced = async () => (await cluster.countContainers(others)) >= tasks;
    await cluster.powerOff(worker);
    const seconds = await timed(() => this.#poll("the replacements", 100, areReplaced));
    await cluster.powerOn(worker);
    await this.awaitReady();
    return seconds;
  }

  async #loseLeader(): Promise<number> {
    const cluster = this.#cluster;
    const leader = await cluster.findLeader();
    if (leader === null) throw new Error(`${cluster.engine.name}: the cluster has no leader`);
    const via = cluster.nodes.find((node) => node !== leader) ?? "";
    let attempts = 0;
    // An attempt that times out can still be stored, so each has its own name.
    const write = async () => {
      await cluster.create(via, `write${this.#number}-${attempts++}`, 0, 1_000);
      return true;
    };
    await cluster.powerOff(leader);
    const seconds = await timed(() => this.#poll("a successful write", 20, write));
    await cluster.powerOn(leader);
    await this.awaitReady();
    await this.#pause(5_000);
    return seconds;
  }

  /** Repeats `isDone` until it returns true. Requests fail while a cluster recovers. */
  async #poll(what: string, intervalMs: number, isDone: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + waitMsMax;
    let cause: unknown;
    while (performance.now() < deadline) {
      try {
        if (await isDone()) return;
      } catch (error) {
        cause = error;
      }
      await this.#pause(intervalMs);
    }
    throw new Error(`${this.#cluster.engine.name}: timed out waiting for ${what}`, { cause });
  }

  async #pause(ms: number): Promise<void> {
    await setTimeout(ms, undefined, { signal: this.#signal });
  }
}

async function timed(work: () => Promise<void>): Promise<number> {
  const started = performance.now();
  await work();
  return (performance.now() - started) / 1000;
}
