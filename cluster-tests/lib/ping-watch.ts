/** Measures how long a daemon keeps other clients waiting while it handles a request. */
import { readdirSync, readFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";
import type { LoneNode } from "./lone-node.ts";

/** The interval between two pings, in milliseconds. */
const pingEveryMs = 10;
/** The unit of the times in /proc/PID/stat. */
const tickMs = 10;

export interface Watched<T> {
  readonly result: T;
  /** The CPU time of the daemon, with its threads and its child processes. */
  readonly cpuMs: number;
  /** The most CPU time that the daemon's event loop spent while one ping waited. */
  readonly longestBusyMs: number;
  /** The longest ping. It includes waits for the disk and for other threads, so it depends on the host. */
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
    let longestBusyMs = 0;
    let isDone = false;
    const pinging = (async () => {
      while (!isDone) {
        const [start, busyBeforeMs] = [this.#now(), readSchedulerMs(this.#pid).running];
        await this.#node.call("GET", "/_ping");
        const pingMs = this.#now() - start;
        const busyMs = readSchedulerMs(this.#pid).running - busyBeforeMs;
        longestPingMs = Math.max(longestPingMs, pingMs);
        // The daemon may have answered long before this process got a CPU to read the answer.
        longestBusyMs = Math.max(longestBusyMs, Math.min(pingMs, busyMs));
        await pause(pingEveryMs);
      }
    })();
    const cpuBeforeMs = this.#cpuMs();
    const working = work().finally(() => {
      isDone = true;
    });
    const [result] = await Promise.all([working, pinging]);
    return { result, cpuMs: this.#cpuMs() - cpuBeforeMs, longestBusyMs, longestPingMs };
  }

  /** Returns the daemon's peak memory use. */
  peakBytes(): number {
    return Number(/^VmHWM:\s+(\d+)/m.exec(readProcess(this.#pid, "status"))?.[1]) * 1024;
  }

  #now(): number {
    return performance.now() - readSchedulerMs(this.#pid).queued - readSchedulerMs("self").queued;
  }

  #cpuMs(): number {
    // These fields are utime, stime, cutime and cstime.
    const ticks = readProcess(this.#pid, "stat").split(") ").at(-1)?.split(" ").slice(11, 15) ?? [];
    return ticks.reduce((sum, count) => sum + Number(count) * tickMs, 0);
  }
}

/** Returns how long the main thread of a process has run, and how long it has waited for a CPU. */
function readSchedulerMs(pid: string): { readonly running: number; readonly queued: number } {
  const [running = 0, queued = 0] = readProcess(pid, "schedstat").split(" ").map(Number);
  return { running: running / 1e6, queued: queued / 1e6 };
}

/** Reads a /proc file. Returns an empty string if the process has exited. */
function readProcess(pid: string, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, "utf8");
  } catch {
    return "";
  }
}
