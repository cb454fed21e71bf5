/** Runs the checks of the mesh on a swarm of machines, and watches its traffic. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { must, type Outcome, programs, run, until } from "../lib/command.ts";
import type { Swarm } from "../lib/swarm.ts";
import { PairChecks } from "./pair-checks.ts";

export function runShoal(swarm: Swarm, ...args: string[]): Promise<Outcome> {
  const env = swarm.dockerEnvironment(swarm.managers[0] ?? "");
  return run(join(programs, "shoal"), args, { env, timeoutMs: 120_000 });
}

export function checksOn(swarm: Swarm, nodes: readonly string[]): PairChecks {
  const env = swarm.dockerEnvironment(nodes[0] ?? "");
  return new PairChecks({
    nodes,
    docker: (node, ...args) => swarm.docker(node, ...args),
    shoal: (...args) => must(join(programs, "shoal"), args, { env }),
    address: (node) => swarm.machine("ip", node),
    waitMs: 45_000,
  });
}

/** Returns the bytes that the machines send to each other during `work`, as Latin-1 text. */
export async function capture(swarm: Swarm, work: () => Promise<unknown>): Promise<string> {
  const file = join(swarm.storage, "capture.pcap");
  const [program, ...args] = swarm.tcpdumpCommand("--immediate-mode", "-Z", "root", "-w", file);
  const tcpdump = spawn(program, args, { stdio: ["ignore", "ignore", "pipe"] });
  const exited = once(tcpdump, "exit");
  try {
    // It prints a line when it listens.
    await once(tcpdump.stderr, "data");
    await work();
  } finally {
    tcpdump.kill();
    await exited;
  }
  const text = await readFile(file, "latin1");
  await rm(file);
  return text;
}

/** One TCP connection between two web tasks, which carries ten lines a second. */
export class Stream {
  readonly #read: () => Promise<readonly number[]>;
  #readCount = 0;

  private constructor(read: () => Promise<readonly number[]>) {
    this.#read = read;
  }

  static async open(swarm: Swarm, checks: PairChecks, from: string, to: string): Promise<Stream> {
    const container = await checks.container(`web-${from}`, from);
    const file = `/tmp/stream-${performance.now()}`;
    const log = `while read line; do read time rest < /proc/uptime; echo $time; done > ${file}`;
    await swarm.docker(
      from,
      "exec",
      "-d",
      container,
      "sh",
      "-c",
      `sleep 1d | nc web-${to} 81 | ${log}`,
    );
    const stream = new Stream(async () =>
      (await swarm.docker(from, "exec", container, "cat", file)).split("\n").map(Number),
    );
    await stream.longestPauseMs();
    return stream;
  }

  /** Waits until lines flow, and returns the longest pause since the previous call. */
  async longestPauseMs(): Promise<number> {
    const before = (await until("the stream's file", this.#read)).length;
    const times = await until("more lines on the connection", async () => {
      const all = await this.#read();
      return all.length > before + 5 ? all : null;
    });
    const recent = times.slice(Math.max(0, this.#readCount - 1));
    this.#readCount = times.length;
    return Math.round(
      1_000 * Math.max(...recent.slice(1).map((time, index) => time - (recent[index] ?? 0))),
    );
  }
}
