/** Controls the processes that run the benchmark's agents. */
import { type ChildProcess, fork } from "node:child_process";

export type Order =
  | {
      readonly kind: "join";
      readonly hostnames: readonly string[];
      readonly managers: readonly string[];
      readonly token: string;
    }
  | { readonly kind: "count-anew" };

export interface Counts {
  /** The number of agents whose session began after the last `countAnew` call. */
  readonly connected: number;
  /** The total numbers of sessions, connection attempts and containers since the start. */
  readonly sessions: number;
  readonly dials: number;
  readonly started: number;
}

const processes = 2;

export class Hosts {
  readonly #counts = new Map<ChildProcess, Counts | null>();

  join(agents: number, managers: readonly string[], token: string): void {
    const all = Array.from({ length: agents }, (_, index) => `agent-${index + 1}`);
    for (let part = 0; part < processes; part++) {
      const child = fork(new URL("./host.js", import.meta.url));
      this.#counts.set(child, null);
      child.on("message", (counts: Counts) => this.#counts.set(child, counts));
      const hostnames = all.filter((_, index) => index % processes === part);
      child.send({ kind: "join", hostnames, managers, token } satisfies Order);
    }
  }

  countAnew(): void {
    for (const child of this.#counts.keys()) child.send({ kind: "count-anew" } satisfies Order);
  }

  /** Returns the sum over all processes. Throws if one of them has exited. */
  count(name: keyof Counts): number {
    let sum = 0;
    for (const [child, counts] of this.#counts) {
      if (!child.connected) throw new Error("a process of agents has ended");
      sum += counts?.[name] ?? 0;
    }
    return sum;
  }

  stop(): void {
    for (const child of this.#counts.keys()) child.kill("SIGKILL");
  }
}
