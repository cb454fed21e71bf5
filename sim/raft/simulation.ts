/**
 * Runs one seed of the Raft simulator, which uses the production core, driver and log in a
 * simulated environment.
 */

import type { Message, PeerId, Snapshot } from "../../src/raft/types.ts";
import { checkHistory } from "../history/check.ts";
import { kv } from "../history/models.ts";
import { createRandom, type SimRandom } from "../random.ts";
import { Clients } from "./clients.ts";
import { type Counts, createCounts } from "./counts.ts";
import { createEventQueue } from "./event-queue.ts";
import { type FaultMix, generateFaultMix } from "./fault-mix.ts";
import { heal } from "./heal.ts";
import { Host, type HostContext } from "./host.ts";
import { Nemesis } from "./nemesis.ts";
import { Network } from "./network.ts";
import { SafetyChecker } from "./safety-checker.ts";
import { probeLeaders } from "./stale-read-probe.ts";

/** The maximum number of model steps for checking one history. */
const HISTORY_STEPS_MAX = 200_000;

export interface RaftRun {
  readonly seed: number;
  /** The first invariant violation, or null if there was none. */
  readonly violation: string | null;
  readonly traceHash: string;
  readonly nodeTicks: number;
  readonly events: number;
  readonly simulatedMs: number;
  /** The time that the healed hosts took to make progress, in ms. */
  readonly recoveryMs: number;
  readonly counts: Counts;
}
export type Trace = (atMs: number, description: string) => void;

/**
 * Runs `seed` and calls `trace` with every event. `modifyMix` can modify the fault mix that the
 * seed generates.
 */
export async function runRaftSeed(
  seed: number,
  trace: Trace | null = null,
  modifyMix: (mix: FaultMix) => FaultMix = (mix) => mix,
): Promise<RaftRun> {
  const random = createRandom(seed, "raft");
  const mix = modifyMix(generateFaultMix(random.fork("mix")));
  return await new Simulation(seed, random, mix, trace).run();
}

class Simulation {
  readonly #seed: number;
  readonly #random: SimRandom;
  readonly #mix: FaultMix;
  readonly #eventQueue = createEventQueue();
  readonly #counts = createCounts();
  readonly #tracer: Tracer;
  readonly #initialSnapshot: Snapshot;
  readonly #checker: SafetyChecker;
  readonly #context: HostContext;
  readonly #hosts: readonly Host[];
  readonly #network: Network;
  readonly #clients: Clients;
  readonly #nemesis: Nemesis;
  #nodeTicks = 0;

  constructor(seed: number, random: SimRandom, mix: FaultMix, trace: Trace | null) {
    this.#seed = seed;
    this.#random = random;
    this.#mix = mix;
    const eventQueue = this.#eventQueue;
    const counts = this.#counts;
    this.#tracer = createTracer(() => eventQueue.now, trace);
    const { note, message } = this.#tracer;
    this.#initialSnapshot = firstSnapshot(
      mix.hosts.map((_, number) => `m${number}`).slice(0, mix.voters),
    );
    const checker = new SafetyChecker(
      this.#initialSnapshot.membership,
      counts,
      (peer) => this.#getDurability(peer),
      note,
    );
    this.#checker = checker;
    this.#context = {
      eventQueue,
      checker,
      counts,
      mix,
      network: () => this.#network,
      note,
      ticked: () => {
        this.#nodeTicks += 1;
      },
    };
    const hosts = mix.hosts.map(
      (traits, number) => new Host(number, traits, random.fork(`host ${number}`), this.#context),
    );
    this.#hosts = hosts;
    const shared = { eventQueue, mix, counts };
    const network = new Network({
      ...shared,
      random: random.fork("network"),
      endpoints: hosts,
      trace: message,
    });
    this.#network = network;
    this.#clients = new Clients({ ...shared, random: random.fork("clients"), hosts, checker });
    this.#nemesis = new Nemesis({
      ...shared,
      random: random.fork("nemesis"),
      hosts,
      network,
      checker,
      note,
    });
  }

  async run(): Promise<RaftRun> {
    const { note } = this.#tracer;
    const mix = this.#mix;
    note(`mix: ${JSON.stringify({ ...mix, weights: [...mix.weights] })}`);
    await this.#bootstrap();
    const recoveryMs = await this.#injectFaultsAndHeal();
    if (!this.#hasViolation()) this.#checkClients();
    const operations = this.#clients.history.length;
    note(`commit ${this.#checker.commit}, ${this.#nodeTicks} ticks, ${operations} operations`);
    return {
      seed: this.#seed,
      violation: this.#checker.violation,
      traceHash: this.#tracer.hash(),
      nodeTicks: this.#nodeTicks,
      events: this.#eventQueue.events,
      simulatedMs: this.#eventQueue.now,
      recoveryMs,
      counts: this.#counts,
    };
  }

  #hasViolation(): boolean {
    return this.#checker.violation !== null;
  }

  #getDurability(peer: PeerId): Host["durability"] | null {
    for (const host of this.#hosts) {
      if (host.peer === peer) return host.durability;
      const before = host.formerDurability.get(peer);
      if (before !== undefined) return before;
    }
    return null;
  }

  async #bootstrap(): Promise<void> {
    const { index, term } = this.#initialSnapshot;
    this.#checker.begin(index, term, 0);
    let isBootstrapped = false;
    const voters = this.#hosts.slice(0, this.#mix.voters);
    Promise.all(voters.map((host) => host.createInitialLog(this.#initialSnapshot))).then(
      () => {
        isBootstrapped = true;
      },
      (error: unknown) => this.#checker.reportViolation(`bootstrap failed: ${String(error)}`),
    );
    this.#eventQueue.requestMicrotaskFlush();
    await this.#eventQueue.run(60_000, () => isBootstrapped || this.#hasViolation());
  }

  /**
   * Runs the clients and the fault phase, then heals the cluster. Returns the recovery time, in ms.
   */
  async #injectFaultsAndHeal(): Promise<number> {
    const eventQueue = this.#eventQueue;
    const [hosts, clients, nemesis] = [this.#hosts, this.#clients, this.#nemesis];
    for (const host of hosts) host.start();
    clients.start();
    nemesis.start();
    probeLeaders({ eventQueue, hosts, clients });
    this.#startBackgroundWrites();
    await eventQueue.run(eventQueue.now + this.#mix.faultPhaseMs, () => this.#hasViolation());
    nemesis.stop();
    if (this.#hasViolation()) return 0;
    const random = this.#random.fork("heal");
    return await heal({ ...this.#context, network: this.#network, hosts, clients, random });
  }

  #startBackgroundWrites(): void {
    const { backgroundWritePerMille } = this.#mix;
    if (backgroundWritePerMille === 0) return;
    const writeRandom = this.#random.fork("noise");
    const tick = (): void => {
      if (this.#clients.stopped) return;
      if (writeRandom.chance(backgroundWritePerMille)) {
        this.#clients.submitBackgroundWrite(
          this.#nemesis.leader() ?? writeRandom.pick(this.#hosts),
        );
      }
      this.#eventQueue.after(10, tick);
    };
    tick();
  }

  #checkClients(): void {
    const { verdict, stuck } = checkHistory(this.#clients.history, kv, HISTORY_STEPS_MAX);
    this.#counts[
      verdict === "unknown" ? "histories too expensive to check" : "histories checked"
    ] += 1;
    if (verdict === "not-linearizable") {
      this.#checker.reportViolation(
        `the client history is not linearizable: ${JSON.stringify(stuck)}`,
      );
    }
  }
}

/** Returns the empty snapshot that every initial member starts from. */
function firstSnapshot(voters: readonly PeerId[]): Snapshot {
  return {
    index: 1,
    term: 1,
    membership: { voters, outgoing: [], learners: [], learnersNext: [], autoLeave: false },
    data: new Uint8Array(0),
  };
}

interface Tracer {
  readonly note: (text: string) => void;
  readonly message: (code: number, from: number, to: number, message: Message) => void;
  hash(): string;
}

/** Creates a tracer that hashes every event. Messages are formatted only if `trace` is set. */
function createTracer(now: () => number, trace: Trace | null): Tracer {
  let hash = 0x811c9dc5;
  const add = (value: number): void => {
    hash = Math.imul(hash ^ value, 0x01000193);
    hash ^= hash >>> 15;
  };
  return {
    note(text) {
      add(now());
      for (let at = 0; at < text.length; at += 1) add(text.charCodeAt(at));
      trace?.(now(), text);
    },
    message(code, from, to, message) {
      add(now() * 64 + code);
      add(from * 64 + to);
      add(message.kind.length * 65536 + message.term);
      trace?.(now(), `${message.from} to ${message.to}: ${formatMessage(message)}`);
    },
    hash: () => (hash >>> 0).toString(16).padStart(8, "0"),
  };
}

function formatMessage(message: Message): string {
  const { from: _, to: __, kind, ...rest } = message;
  return `${kind} ${JSON.stringify(rest, (key, value) => {
    if (key === "data") return undefined;
    if (key === "entries") {
      const entries = value as readonly { index?: number; term?: number }[];
      return entries.map(({ index, term }) => `${index}@${term}`).join(" ");
    }
    return value;
  })}`;
}
