/**
 * Clients that create services without tasks on random managers, and finally check that no
 * acknowledged service was lost.
 */
import { Agent } from "node:http";
import type { SimRandom } from "../../../sim/random.ts";
import type { Swarm } from "../../lib/swarm.ts";
import { ask, bodyOf } from "../../raft-faults/answer.ts";
import { serviceSpec } from "../../raft-faults/workload.ts";

const clients = 3;
const writeTimeoutMs = 4_000;
const readTimeoutMs = 60_000;
const pauseMs = 100;

type Outcome = "acknowledged" | "refused" | "unknown";

export class Writers {
  readonly #swarm: Swarm;
  readonly #asked: readonly string[];
  readonly #random: SimRandom;
  readonly #agent = new Agent({ keepAlive: false });
  readonly #outcomes = new Map<string, Outcome>();
  #isStopping = false;
  #ended: Promise<unknown> = Promise.resolve();

  /** `asked` lists the managers that receive the writes. */
  constructor(swarm: Swarm, asked: readonly string[], random: SimRandom) {
    this.#swarm = swarm;
    this.#asked = asked;
    this.#random = random;
  }

  start(): void {
    this.#ended = Promise.all(Array.from({ length: clients }, (_, index) => this.#write(index)));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#ended;
  }

  counts(): Readonly<Record<Outcome, number>> {
    const counts = { acknowledged: 0, refused: 0, unknown: 0 };
    for (const outcome of this.#outcomes.values()) counts[outcome] += 1;
    return counts;
  }

  /** Reads all services on every manager, and returns descriptions of any problems. */
  async check(): Promise<readonly string[]> {
    const wrong: string[] = [];
    if (this.counts().acknowledged === 0) wrong.push("no write was acknowledged at all");
    for (const manager of this.#swarm.managers) {
      const answer = await this.#ask(manager, "GET", "/services", null, readTimeoutMs);
      const rows = JSON.parse(bodyOf(answer, `GET /services of ${manager}`)) as readonly {
        readonly Spec: { readonly Name: string };
      }[];
      const names = new Set(rows.map(({ Spec }) => Spec.Name));
      for (const [name, outcome] of this.#outcomes) {
        if (outcome === "acknowledged" && !names.has(name)) {
          wrong.push(`${name} was acknowledged, and ${manager} does not have it`);
        }
      }
    }
    return wrong;
  }

  async #write(client: number): Promise<void> {
    for (let number = 0; !this.#isStopping; number += 1) {
      const name = `ledger-${client}-${number}`;
      const manager = this.#random.pick(this.#asked);
      const spec = serviceSpec(name, null);
      const answer = await this.#ask(manager, "POST", "/services/create", spec, writeTimeoutMs);
      const isRefused =
        answer.kind === "never-sent" || (answer.kind === "answered" && answer.status < 500);
      const isDone = answer.kind === "answered" && answer.status === 201;
      this.#outcomes.set(name, isDone ? "acknowledged" : isRefused ? "refused" : "unknown");
      await new Promise((next) => setTimeout(next, pauseMs));
    }
  }

  async #ask(
    manager: string,
    method: "GET" | "POST",
    path: string,
    body: unknown,
    timeoutMs: number,
  ): ReturnType<typeof ask> {
    const socket = this.#swarm.socket(manager);
    return await ask({ socket, agent: this.#agent, method, path, body, timeoutMs });
  }
}
