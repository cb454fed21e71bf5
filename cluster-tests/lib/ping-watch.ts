/** Measures how long a daemon keeps other clients waiting while it handles a request. */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import type { LoneNode } from "./lone-node.ts";

/** The interval between two pings, in milliseconds. */
const pingEveryMs = 10;

export interface Watched<T> {
  readonly result: T;
  readonly tookMs: number;
  readonly longestPingMs: number;
}

export class PingWatch {
  readonly #node: LoneNode;
  readonly #pid: string;

  constructor(node: LoneNode) {
    this.#node = node;
    const isDaemon = (pid: string) => {
      const words = readProcess(pid, "cmdline").split("\0");
      return words[0] !== "nsenter" && words.includes(`unix://${node.socket}`);
    };
    const pid = readdirSync("/proc").find(isDaemon);
    if (pid === undefined) throw new Error(`the daemon of ${node.name} is not running`);
    this.#pid = pid;
  }

  /**
   * Runs `work` while pinging the daemon. Time that the daemon or this process spends waiting for a
   * CPU is not counted.
   */
  async during<T>(work: () => Promise<T>): Promise<Watched<T>> {
    let longestPingMs = 0;
    let isDone = false;
    const pinging = (async () => {
      while (!isDone) {
        const start = this.#now();
        await this.#node.call("GET", "/_ping");
        longestPingMs = Math.max(longestPingMs, this.#now() - start);
        await pause(pingEveryMs);
      }
    })();
    const start = this.#now();
    const working = work().finally(() => {
      isDone = true;
    });
    const [result] = await Promise.all([working, pinging]);
    return { result, tookMs: Math.max(0, this.#now() - start), longestPingMs };
  }

  /** Returns the daemon's peak memory use. */
  peakBytes(): number {
    return Number(/^VmHWM:\s+(\d+)/m.exec(readProcess(this.#pid, "status"))?.[1]) * 1024;
  }

  #now(): number {
    const queuedMs = (pid: string) =>
      Number(readProcess(pid, "schedstat").split(" ")[1] ?? 0) / 1e6;
    return performance.now() - queuedMs(this.#pid) - queuedMs("self");
  }
}

/** Reads a /proc file. Returns an empty string if the process has exited. */
function readProcess(pid: string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "utf8");
  } catch {
    return "";
  }
}
