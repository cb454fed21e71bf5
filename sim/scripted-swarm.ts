/** A simulated swarm of three managers and two workers, on which a test runs `shoal` commands. */
import { runOnSimulatedSite } from "../soak/simulator/episode.ts";
import type { Outcome, Site } from "../soak/site.ts";
import { present } from "../src/lib/assert.ts";
import { type Clock, sleep } from "../src/lib/clock.ts";
import type { Task } from "../src/model/task.ts";
import type { View } from "../src/store/types.ts";
import type { Cluster } from "./cluster.ts";
import type { Machine, NodeParts } from "./machine.ts";

/** Wraps the parts of a node for one run of its daemon. The clock's timers end with that run. */
export type PartsWrapper = (parts: NodeParts, machine: Machine, clock: Clock) => NodeParts;

const waitMsMax = 120_000;
const pollMs = 50;

/** Runs `work` on a new swarm. The same seed always gives the same run. */
export function runScript(
  seed: number,
  wrap: PartsWrapper,
  work: (swarm: ScriptedSwarm) => Promise<void>,
): Promise<void> {
  const prepare = ({ machines, world }: Cluster) => {
    for (const machine of machines) {
      const { adaptParts } = machine;
      machine.adaptParts = (parts, process) =>
        wrap(adaptParts(parts, process), machine, world.clock(process));
    }
  };
  const run = (site: Site, cluster: Cluster) => work(new ScriptedSwarm(site, cluster));
  return runOnSimulatedSite(seed, run, { prepare });
}

/** Holds an operation of a node for as long as the condition is true. */
export async function holdWhile(clock: Clock, isHeld: () => boolean): Promise<void> {
  while (isHeld()) await sleep(clock, pollMs);
}

export class ScriptedSwarm {
  readonly site: Site;
  readonly cluster: Cluster;
  /** The manager that receives the commands. */
  manager: string;

  constructor(site: Site, cluster: Cluster) {
    this.site = site;
    this.cluster = cluster;
    this.manager = this.leader;
  }

  get leader(): string {
    return this.cluster.getMachine(present(this.cluster.leader(), "a leader")).host;
  }

  /** The rows as the manager that receives the commands has them. */
  get view(): View {
    return present(this.machine(this.manager).manager, "a running manager").store.view();
  }

  machine(name: string): Machine {
    return present(
      this.cluster.machines.find(({ host }) => host === name),
      `the machine ${name}`,
    );
  }

  hostOf({ nodeId }: Task): string {
    return this.cluster.machines.find((machine) => machine.nodeId === nodeId)?.host ?? "";
  }

  run(line: string, input = "", timeoutMs: number = waitMsMax): Promise<Outcome> {
    const words = ["shoal", ...line.split(" ")];
    return this.site.run({ user: "root", node: this.manager, words, input, timeoutMs });
  }

  /** Runs a command that must succeed, and returns its output. */
  async shoal(line: string, input = ""): Promise<string> {
    const { code, out, err } = await this.run(line, input);
    if (code !== 0) throw new Error(`shoal ${line}: exit ${code}\n${out}${err}`);
    return out;
  }

  /** Advances the time until `find` returns a true value, and returns that value. */
  async until<T>(
    what: string,
    find: () => T | false | null | undefined,
    stepMs: number = pollMs,
  ): Promise<T> {
    const deadline = this.site.now() + waitMsMax;
    for (;;) {
      const found = find();
      if (found) return found;
      if (this.site.now() >= deadline)
        throw new Error(`waited ${waitMsMax} ms in vain for ${what}`);
      await this.site.sleep(stepMs);
    }
  }

  nodeIs(name: string, state: "ready" | "down"): Promise<unknown> {
    const { nodeId } = this.machine(name);
    return this.until(
      `${name} to be ${state}`,
      () => this.view.table("nodes").get(nodeId)?.state === state,
    );
  }

  tasks(serviceName: string): readonly Task[] {
    const [service] = this.view.table("services").by("name", serviceName);
    return [...this.view.table("tasks").by("service", service?.id ?? "")];
  }

  /** Returns the tasks of a service that run and are meant to. */
  running(serviceName: string): readonly Task[] {
    return this.tasks(serviceName).filter(
      ({ desired, status }) => desired === "running" && status.state === "running",
    );
  }

  /** Kills a task of a service, and waits until as many tasks run as before. */
  async replaceTask(serviceName: string): Promise<void> {
    const before = this.running(serviceName);
    const victim = present(before[0], `a task of ${serviceName}`);
    this.machine(this.hostOf(victim)).executor.exit(victim.id, 137);
    await this.until(
      `a replacement of the killed task of ${serviceName}`,
      () => this.running(serviceName).filter(({ id }) => id !== victim.id).length === before.length,
    );
  }

  /** Repeats a request in the background. The result ends that, and returns when each one failed. */
  repeat(
    intervalMs: number,
    request: (count: number) => Promise<unknown>,
  ): () => Promise<Requests> {
    const requests = { count: 0, failures: [] as RequestFailure[] };
    let isOver = false;
    const done = (async () => {
      for (; !isOver; await this.site.sleep(intervalMs)) {
        await request(++requests.count).catch((error: unknown) => {
          requests.failures.push({ at: this.site.now(), reason: String(error) });
        });
      }
    })();
    return async () => {
      isOver = true;
      await done;
      return requests;
    };
  }
}

interface RequestFailure {
  readonly at: number;
  readonly reason: string;
}

export interface Requests {
  readonly count: number;
  readonly failures: readonly RequestFailure[];
}
