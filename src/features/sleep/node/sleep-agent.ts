/**
 * A node's part in sleep and wake: it counts the connections to services, answers the leader's
 * attempts to put one to sleep, and asks it to wake one for a waiting client.
 */
import { after, type Clock, type InstantMs, monotonic } from "../../../lib/clock.ts";
import { CoalescedJob } from "../../../lib/coalesced-job.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { planCounts, type SleepPlanInput } from "../../../overlay-net/plan/holds.ts";
import type { TrafficCount } from "../../../wire/scaling.ts";
import type { AssignedTask } from "../../../wire/session.ts";
import type {
  CountedSandbox,
  HeldClient,
  SleepAnswer,
  SleepToManager,
} from "../../../wire/sleep.ts";
import { wakeRepeatMs } from "../model/limits.ts";
import { findKeptVolumes } from "./kept-volumes.ts";

/** The node's HTTP proxy, whose connections hide the clients of routes. */
export interface SleepProxy {
  /**
   * Returns the requests and TCP connections that are not ignored, by service ID, or null if it may
   * have missed one. `opened` refers to the time since the previous call.
   */
  countVisits(): Promise<ReadonlyMap<string, TrafficCount> | null>;
  /** Returns the address of the client for which the proxy waits, or null if `held` is not the proxy. */
  findVisitor(held: HeldClient): Promise<string | null>;
}

export interface SleepHost {
  readonly proxy?: SleepProxy;
  /** Returns the connections by service ID. `opened` refers to the time since the previous call. */
  count(sandboxes: readonly CountedSandbox[]): Promise<Readonly<Record<string, TrafficCount>>>;
  listWaiting(): Promise<readonly HeldClient[]>;
  /** Calls `listener` for the first client of a hold. Returns a function that unsubscribes. */
  onHeld(listener: (held: HeldClient) => void): () => void;
  /** Returns why the node cannot hold connections, or null. */
  getHoldProblem(): string | null;
  /** Returns true if a process that `docker exec` has started runs in the task. */
  hasExec(taskId: string): boolean;
  /** Protects volumes from a prune. The map has the names of their services, by volume name. */
  keepVolumes(serviceNames: ReadonlyMap<string, string>): void;
}

export interface SleepAgentOptions {
  readonly host: SleepHost;
  readonly send: (message: SleepToManager) => void;
  readonly clock: Clock;
}

interface Usage extends TrafficCount {
  readonly lastClientAt: InstantMs;
}

interface Attempt {
  readonly serviceId: string;
  /** The first revision of the networks that holds the service's connections. */
  readonly revision: number;
  isAnswered: boolean;
}

export class SleepAgent {
  readonly #options: SleepAgentOptions;
  readonly #clock: Clock;
  readonly #count = new CoalescedJob(() => this.#refreshUsage());
  /** The services that have had a client, by ID. `opened` refers to the time since the last report. */
  #usage = new Map<string, Usage>();
  #attempts = new Map<string, Attempt>();
  #input: SleepPlanInput = { nodeId: "", networks: [], peers: [], endpoints: [] };
  #unsubscribe: (() => void) | null = null;
  #cancelRepeat: (() => void) | null = null;

  constructor(options: SleepAgentOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  start(): void {
    this.#unsubscribe = this.#options.host.onHeld((held) => this.#wake([held]));
  }

  stop(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = null;
    this.#cancelRepeat?.();
    this.#options.host.keepVolumes(new Map());
  }

  /** Takes each assignment that is passed to the networks. */
  assign(
    input: SleepPlanInput & { readonly revision: number },
    tasks: Iterable<AssignedTask>,
  ): void {
    this.#options.host.keepVolumes(findKeptVolumes(tasks));
    const before = this.#attempts;
    this.#input = input;
    this.#attempts = new Map();
    for (const { key: serviceId, sleep } of input.endpoints) {
      if (sleep?.attemptId === undefined) continue;
      const attempt = { serviceId, revision: input.revision, isAnswered: false };
      this.#attempts.set(sleep.attemptId, before.get(sleep.attemptId) ?? attempt);
    }
  }

  /** Must be called when the networks and the HTTP proxy have applied a revision. */
  applied(revision: number): void {
    for (const [attemptId, attempt] of this.#attempts) {
      if (attempt.isAnswered || attempt.revision > revision) continue;
      attempt.isAnswered = true;
      const { serviceId } = attempt;
      void this.#decide(serviceId).then((answer) =>
        this.#options.send({ kind: "sleep-answer", serviceId, attemptId, answer }),
      );
    }
  }

  /** The clients that began to wait without a session have no leader that knows of them. */
  sessionStarted(): void {
    if (this.#input.endpoints.some(({ sleep }) => sleep !== undefined)) void this.#repeatWakes();
  }

  /** Returns the connections for the node's next report of the load. */
  async countConnections(): Promise<ReadonlyMap<string, TrafficCount>> {
    await this.#count.run();
    const counts = new Map<string, TrafficCount>();
    for (const [id, usage] of this.#usage) {
      counts.set(id, { open: usage.open, opened: usage.opened });
      this.#usage.set(id, { ...usage, opened: 0 });
    }
    return counts;
  }

  async #refreshUsage(): Promise<void> {
    const input = this.#input;
    const counts = await this.#countClients(input);
    const before = this.#usage;
    this.#usage = new Map();
    for (const { key, countsConnections } of input.endpoints) {
      const [count, usage] = [counts[key], before.get(key)];
      if (count !== undefined) {
        const opened = count.opened + (usage?.opened ?? 0);
        this.#usage.set(key, { open: count.open, opened, lastClientAt: this.#clock.now() });
      } else if (usage !== undefined && countsConnections) {
        this.#usage.set(key, { ...usage, open: 0 });
      }
    }
  }

  /** All connections of the proxy count, unless a service ignores clients and the proxy can tell them apart. */
  async #countClients(input: SleepPlanInput): Promise<Readonly<Record<string, TrafficCount>>> {
    const { host } = this.#options;
    const selective = input.endpoints.filter(
      ({ sleep, countsConnections }) =>
        countsConnections && sleep && (sleep.ignore.length > 0 || sleep.ignoredRequests),
    );
    const visits = selective.length > 0 ? await host.proxy?.countVisits().catch(() => null) : null;
    const countedByProxy = new Set(visits ? selective.map(({ key }) => key) : []);
    const counts = { ...(await host.count(planCounts(input, countedByProxy))) };
    for (const [id, count] of visits ?? []) {
      if (!countedByProxy.has(id)) continue;
      const { open = 0, opened = 0 } = counts[id] ?? {};
      counts[id] = { open: open + count.open, opened: opened + count.opened };
    }
    return counts;
  }

  async #decide(serviceId: string): Promise<SleepAnswer> {
    const { host } = this.#options;
    const busy = (reason: string): SleepAnswer => ({ kind: "busy", reason });
    const problem = host.getHoldProblem();
    if (problem !== null) return busy(`cannot hold connections: ${problem}`);
    try {
      await this.#count.run();
    } catch (error) {
      return busy(`cannot count connections: ${errorMessage(error)}`);
    }
    const { nodeId, peers } = this.#input;
    const tasks = peers.filter((peer) => peer.serviceId === serviceId && peer.nodeId === nodeId);
    if (tasks.some(({ taskId }) => host.hasExec(taskId))) return busy("runs an exec in a task");
    const usage = this.#usage.get(serviceId);
    return { kind: "idle", idleMs: usage ? this.#clock.now() - usage.lastClientAt : null };
  }

  #wake(waiting: readonly HeldClient[]): void {
    if (waiting.length === 0 || this.#unsubscribe === null) return;
    for (const held of waiting) void this.#sendWake(held);
    this.#cancelRepeat ??= this.#clock.wakeAt(after(this.#clock.now(), wakeRepeatMs), () => {
      this.#cancelRepeat = null;
      void this.#repeatWakes();
    });
  }

  async #sendWake(held: HeldClient): Promise<void> {
    const { host, send } = this.#options;
    const visitor = host.proxy && (await host.proxy.findVisitor(held).catch(() => null));
    if (this.#unsubscribe === null) return;
    send({ kind: "wake", serviceId: held.id, client: visitor ?? held.client });
  }

  async #repeatWakes(): Promise<void> {
    // The packets of a core that has exited are lost. Their retransmissions cause new events.
    this.#wake(await this.#options.host.listWaiting().catch(() => []));
  }
}
