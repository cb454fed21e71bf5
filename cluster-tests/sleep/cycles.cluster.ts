/**
 * Lets HTTP services and databases sleep and wake 1,000 times, for clients that arrive at random on
 * every path. Meanwhile the leader, a daemon and a core are killed in each state. A sample has
 * 200 cycles, and the same kills.
 */
import { setTimeout as delay } from "node:timers/promises";
import { expect, test } from "vitest";
import { createRandom } from "../../sim/random.ts";
import { isLong, testSeed, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { isSampled } from "../lib/matrix.ts";
import { hasPostgres, loadPostgres } from "../lib/postgres-image.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { type Path, type Sleeper, SleepSite, type SleepState } from "./site.ts";

const cyclesWanted = Number(process.env["SLEEP_CYCLES"] ?? (isSampled ? 200 : 1_000));
const webCount = 36;
const databaseCount = 6;
const states = ["awake", "closing", "asleep", "waking"] as const;
const victims = ["leader", "daemon", "core"] as const;

const timeout = 40 * 60_000;
const swarm = testSwarm("cycles", 3, 1);

test.skipIf(!isLong || !hasPostgres)("no client is refused", { timeout }, async () => {
  const site = new SleepSite(swarm);
  await site.open();
  await loadPostgres(swarm);
  const services: Sleeper[] = [];
  for (let index = 0; index < databaseCount; index++) {
    const database = await site.createPostgres(`db${index}`);
    await site.visit(database, "ingress", 0, "create table visits (n int)");
    services.push(database);
  }
  for (let index = 0; index < webCount; index++) services.push(await site.createWeb(`web${index}`));
  const run = new CycleRun(site);
  await swarm.explained(() => run.play(services));
  process.stdout.write(`seed ${testSeed}: ${JSON.stringify(run.totals)}\n`);
  expect(run.failures, await swarm.logs(100)).toEqual([]);
  expect(run.totals.cycles).toBeGreaterThanOrEqual(cyclesWanted);
  expect(run.totals.kills).toBe(states.length * victims.length);
});

class CycleRun {
  readonly failures: string[] = [];
  readonly totals = { cycles: 0, clients: 0, closing: 0, kills: 0 };
  readonly #site: SleepSite;
  readonly #random = createRandom(testSeed);
  readonly #faults = states.flatMap((state) => victims.map((victim) => ({ state, victim })));
  readonly #listeners = new Set<(states: ReadonlyMap<string, SleepState>) => void>();
  /** The processes to kill next. They are found ahead of time, because `closing` is brief. */
  #armed: { readonly state: string; readonly pids: readonly number[]; fire(): void } | null = null;
  #entryIndex = 0;

  constructor(site: SleepSite) {
    this.#site = site;
  }

  get #isDone(): boolean {
    const hasFaults = this.totals.kills < this.#faults.length;
    return this.failures.length > 0 || (this.totals.cycles >= cyclesWanted && !hasFaults);
  }

  async play(services: readonly Sleeper[]): Promise<void> {
    let isWatching = true;
    const watch = async () => {
      while (isWatching) {
        const current = await this.#site.readStates();
        for (const listener of this.#listeners) listener(current);
        await delay(10);
      }
    };
    const work = Promise.all([this.#injectFaults(), ...services.map((one) => this.#cycle(one))]);
    await Promise.all([watch(), work.finally(() => (isWatching = false))]);
  }

  async #injectFaults(): Promise<void> {
    const [manager = ""] = swarm.managers;
    for (const { state, victim } of this.#faults) {
      const cycles = this.totals.cycles + cyclesWanted / 20;
      await until(
        "more cycles",
        async () => this.totals.cycles >= cycles || this.#isDone || null,
        600_000,
      );
      await swarm.allReady(manager);
      const leader = await until("a leader", () => swarm.leader(manager));
      const others = swarm.machines.filter((machine) => machine !== leader);
      const machine = victim === "leader" ? leader : this.#random.pick(others);
      const pids = await pidsOf(swarm.storage, machine, victim === "core" ? "core" : "shoald");
      expect(pids).not.toEqual([]);
      this.#entryIndex = swarm.machines.indexOf(machine);
      let hasFired = false;
      this.#armed = { state, pids, fire: () => (hasFired = true) };
      await until(`the state ${state}`, async () => hasFired || this.#isDone || null, 180_000);
      if (this.failures.length > 0) return;
    }
  }

  /** Returns true if a fault was due in this state. */
  #reach(state: (typeof states)[number]): boolean {
    const armed = this.#armed;
    if (armed?.state !== state) return false;
    this.#armed = null;
    kill(armed.pids);
    this.totals.kills++;
    armed.fire();
    return true;
  }

  async #cycle(service: Sleeper): Promise<void> {
    const random = this.#random;
    let rows = 0;
    while (!this.#isDone) {
      const arrivesEarly = this.#armed?.state === "closing" || random.below(4) === 0;
      const state = await this.#waitFor(service, arrivesEarly ? ["closing", "asleep"] : ["asleep"]);
      if (state === null) return;
      this.totals[state === "closing" ? "closing" : "cycles"]++;
      const isHit = this.#reach(state);
      if (state === "asleep" && !isHit) await delay(random.below(random.pick([50, 2_000])));
      // One client uses the node that a fault hits.
      const nodes = [
        this.#entryIndex,
        ...Array.from({ length: random.below(3) }, () => random.below(4)),
      ];
      const visits = Promise.all(nodes.map((node) => this.#visit(service, node)));
      if (state === "asleep" && this.#armed?.state === "waking") {
        await this.#waitFor(service, ["awake"]);
        this.#reach("waking");
      }
      await visits;
      rows += nodes.length;
      if (this.#reach("awake")) {
        await this.#visit(service, this.#entryIndex);
        rows++;
      }
      await this.#waitFor(service, ["awake"]);
    }
    if (service.kind !== "postgres" || this.failures.length > 0) return;
    const count = await this.#site.visit(service, "virtual IP", 0, "select count(*) from visits");
    expect(Number(count)).toBe(rows);
  }

  async #visit(service: Sleeper, node: number): Promise<void> {
    const paths: Path[] = [
      "virtual IP",
      "ingress",
      ...(service.kind === "web" ? ["route" as const] : []),
    ];
    const path = this.#random.pick(paths);
    this.totals.clients++;
    await this.#site.visit(service, path, node, "insert into visits values (1)").catch((error) => {
      const place = `${service.name} by ${path} on ${swarm.machines[node]}`;
      this.failures.push(
        `${new Date().toISOString()} ${place}, after ${this.totals.kills} kills: ${error}`,
      );
    });
  }

  /** Resolves with null if the run ends first, or if the service stays in another state for too long. */
  #waitFor<S extends SleepState>({ name }: Sleeper, wanted: readonly S[]): Promise<S | null> {
    const deadline = Date.now() + 180_000;
    return new Promise((resolve) => {
      const listener = (current: ReadonlyMap<string, SleepState>) => {
        const state = wanted.find((one) => one === current.get(name)) ?? null;
        if (Date.now() > deadline) this.failures.push(`${name} did not become ${wanted.at(-1)}`);
        if (state === null && !this.#isDone) return;
        this.#listeners.delete(listener);
        resolve(state);
      };
      this.#listeners.add(listener);
    });
  }
}
