/** Runs the three managers, and provides access to their API, events and resource usage. */
import { readFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";
import { kill, pidsOf } from "../../cluster-tests/lib/kill.ts";
import { type ApiNode, Swarm } from "../../cluster-tests/lib/swarm.ts";
import { processCpuSeconds } from "../../src/tools/machine/netns/boot.ts";

const answerMsMax = 30_000;
/**
 * This subnet differs from those of the tests and other benchmarks, so that they can run
 * concurrently.
 */
const subnet = "10.77.250.0/24";
/** The image has a digest and a loopback registry, so managers do not need to resolve it. */
const image = `127.0.0.1:9/empty@sha256:${"0".repeat(64)}`;

export class Managers {
  readonly swarm: Swarm = new Swarm("agents", 3, 0);
  /** The names of the nodes that have ever been marked down. */
  readonly declaredDown: Set<string> = new Set();
  #alive: readonly string[] = this.swarm.managers;

  get #any(): string {
    return this.#alive.at(-1) ?? "";
  }

  async make(): Promise<{ readonly addresses: readonly string[]; readonly token: string }> {
    await this.swarm.make("--subnet", subnet);
    for (const machine of this.#alive) await this.#followNodes(machine);
    const { JoinTokens } = await this.#get<{ JoinTokens: { Worker: string } }>("/swarm");
    const hosts = [...(await this.swarm.addresses()).values()];
    return { addresses: hosts.map((host) => `${host}:2377`), token: JoinTokens.Worker };
  }

  /** Resolves when the service is stored. Throws if that cannot be confirmed. */
  async createService(name: string, replicas: number): Promise<void> {
    const spec = {
      Name: name,
      Mode: { Replicated: { Replicas: replicas } },
      TaskTemplate: {
        ContainerSpec: { Image: image },
        Placement: { Constraints: ["node.role==worker"] },
      },
    };
    const response = await this.#send(this.#any, "/services/create", spec);
    const answer = await text(response);
    // A conflict means that an earlier attempt succeeded.
    if (response.statusCode !== 201 && response.statusCode !== 409) {
      throw new Error(`creating service ${name}: ${response.statusCode} ${answer}`);
    }
  }

  /** Returns the number of running tasks according to the managers' store. */
  async running(): Promise<number> {
    const services =
      await this.#get<{ ServiceStatus: { RunningTasks: number } }[]>("/services?status=true");
    return services.reduce((sum, { ServiceStatus }) => sum + ServiceStatus.RunningTasks, 0);
  }

  async leader(): Promise<string> {
    const nodes = await this.#get<ApiNode[]>(`/nodes?${filter("role", "manager")}`);
    const leader = nodes.find((node) => node.ManagerStatus?.Leader === true);
    if (leader === undefined) throw new Error("no manager leads");
    return leader.Description.Hostname;
  }

  /**
   * Kills the daemon, and then its machine, which would otherwise restart it. Returns the time of
   * the daemon's kill.
   */
  async kill(machine: string): Promise<number> {
    kill([await this.#pidOf(machine)]);
    const at = Date.now();
    this.#alive = this.#alive.filter((other) => other !== machine);
    await this.swarm.machine("kill", machine);
    return at;
  }

  /**
   * Returns each daemon's memory use and its CPU share over the next `ms`, as label and value
   * pairs.
   */
  async costs(ms: number): Promise<readonly (readonly [string, string])[]> {
    const leader = await this.leader();
    return await Promise.all(
      this.#alive.map(async (machine) => {
        const pid = await this.#pidOf(machine);
        const before = processCpuSeconds({ pid });
        await sleep(ms);
        const percent = ((processCpuSeconds({ pid }) - before) / (ms / 1000)) * 100;
        const status = await readFile(`/proc/${pid}/status`, "utf8");
        const mib = (name: string): number =>
          Math.round(Number(new RegExp(`${name}:\\s*(\\d+)`).exec(status)?.[1]) / 1024);
        return [
          `${machine}, ${machine === leader ? "leader" : "follower"}`,
          `${mib("VmRSS")} MiB (peak ${mib("VmHWM")}), idle at ${percent.toFixed(1)} % of a processor`,
        ] as const;
      }),
    );
  }

  /** Returns the CPU time that the daemons of the managers other than `except` have used. */
  async cpuSeconds(except: string): Promise<number> {
    const others = this.#alive.filter((machine) => machine !== except);
    const pids = await Promise.all(others.map((machine) => this.#pidOf(machine)));
    return pids.reduce((sum, pid) => sum + processCpuSeconds({ pid }), 0);
  }

  async #pidOf(machine: string): Promise<number> {
    const [pid] = await pidsOf(this.swarm.storage, machine, "shoald");
    if (pid === undefined) throw new Error(`the daemon of ${machine} does not run`);
    return pid;
  }

  /** Follows node events, because polling would miss a node that has already become ready again. */
  async #followNodes(machine: string): Promise<void> {
    const events = await this.#send(machine, `/events?${filter("type", "node")}`);
    events.setTimeout(0);
    createInterface({ input: events })
      .on("line", (line) => {
        const { Actor } = JSON.parse(line) as { Actor: { Attributes: Record<string, string> } };
        const { name = "", "state.new": state } = Actor.Attributes;
        if (state === "down") this.declaredDown.add(name);
      })
      // The stream fails when its machine dies. The other managers report the same events.
      .on("error", () => events.destroy());
  }

  #get<T>(path: string): Promise<T> {
    return this.swarm.api<T>(this.#any, path, answerMsMax);
  }

  #send(machine: string, path: string, body?: unknown): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      const outgoing = request(
        {
          socketPath: this.swarm.socket(machine),
          path: `/v1.50${path}`,
          method: body === undefined ? "GET" : "POST",
          headers: { "content-type": "application/json" },
          timeout: answerMsMax,
        },
        resolve,
      );
      outgoing.on("timeout", () => outgoing.destroy(new Error(`${path} on ${machine}: no answer`)));
      outgoing.on("error", reject);
      outgoing.end(JSON.stringify(body));
    });
  }
}

function filter(name: string, value: string): string {
  return `filters=${encodeURIComponent(JSON.stringify({ [name]: { [value]: true } }))}`;
}
