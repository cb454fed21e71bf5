/**
 * Compares Shoal's engine with Debian's dockerd while both are running. It alternates between them
 * to time `docker run --rm busybox true`, and measures the resources that each uses with 50 idle
 * containers. The containers' own processes are not counted.
 */
import { mkdtemp, readdir, readFile, readlink, rm } from "node:fs/promises";
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import { must } from "../cluster-tests/lib/command.ts";
import { busyboxTar } from "../cluster-tests/lib/swarm.ts";
import { compared, engines, heading, median, nodeScript, socketOf, sweep } from "./peer.ts";

const idleContainers = 50;
/** The number of idle containers that are started concurrently on each engine. */
const atOnce = 5;
const idleMs = 30_000;
/** The number of clock ticks per second in /proc/PID/stat. */
const ticksPerSecond = 100;
const flag = process.argv.indexOf("--rounds");
const rounds = flag === -1 ? 20 : Number(process.argv[flag + 1]);

/** An engine and the node that it runs on. */
class Machine {
  readonly node: string;
  readonly #folder: string;

  constructor(folder: string, node: string) {
    this.#folder = folder;
    this.node = node;
  }

  async docker(...args: string[]): Promise<void> {
    await must("docker", ["-H", `unix://${socketOf(this.#folder, this.node)}`, ...args]);
  }

  async secondsOf(...args: string[]): Promise<number> {
    const started = performance.now();
    await this.docker(...args);
    return (performance.now() - started) / 1_000;
  }

  /**
   * Returns the CPU time in seconds and the memory in MB of all engine processes, excluding
   * container processes.
   */
  async cost(): Promise<{ readonly cpu: number; readonly memory: number }> {
    const keeper = await readFile(join(this.#folder, "nodes", this.node, "unshare.pid"), "utf8");
    const children = `/proc/${keeper.trim()}/task/${keeper.trim()}/children`;
    const init = (await readFile(children, "utf8")).trim();
    const namespace = await readlink(`/proc/${init}/ns/pid`);
    let cpu = 0;
    let memory = 0;
    for (const pid of (await readdir("/proc")).filter((name) => /^\d+$/.test(name))) {
      if ((await readlink(`/proc/${pid}/ns/pid`).catch(() => "")) !== namespace) continue;
      // The result is empty if the process has just exited.
      const stat = await readFile(`/proc/${pid}/stat`, "utf8").catch(() => "");
      const memoryOf = await readFile(`/proc/${pid}/smaps_rollup`, "utf8").catch(() => "");
      // Skip the shell that keeps the node alive, and its sleep process.
      if (memoryOf === "" || /^\d+ \((bash|sleep)\)/.test(stat)) continue;
      const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
      cpu += (Number(fields[11]) + Number(fields[12])) / ticksPerSecond;
      memory += Number(/^Pss: +(\d+) kB/m.exec(memoryOf)?.[1]) / 1_024;
    }
    return { cpu, memory };
  }
}

const folder = await mkdtemp("/var/tmp/shoal-bench-");
const machines = engines.map((_engine, at) => new Machine(folder, `shbench${at + 1}`));
const [first = engines[0]] = engines;
try {
  const tar = await busyboxTar(folder);
  if (first !== undefined) await nodeScript(folder, first, "net-up", String(engines.length));
  for (const [at, engine] of engines.entries()) {
    await nodeScript(folder, engine, "start", `shbench${at + 1}`);
    await machines[at]?.docker("import", tar, "busybox:latest");
  }
  const load = () => loadavg()[0]?.toFixed(2);
  process.stdout.write(`${cpus().length} CPUs, load ${load()}; ${rounds} rounds in turns\n`);
  const runs = machines.map((): number[] => []);
  // The first round is not counted, because it loads the binaries from disk.
  for (let round = 0; round <= rounds; round++) {
    for (const [at, machine] of machines.entries()) {
      const seconds = await machine.secondsOf("run", "--rm", "busybox", "true");
      if (round > 0) runs[at]?.push(seconds);
    }
  }
  for (let count = 0; count < idleContainers; count += atOnce) {
    const starts = machines.flatMap((machine) =>
      Array.from({ length: atOnce }, () => machine.docker("run", "-d", "busybox", "sleep", "1d")),
    );
    await Promise.all(starts);
  }
  const before = await Promise.all(machines.map((machine) => machine.cost()));
  await new Promise((next) => setTimeout(next, idleMs));
  const after = await Promise.all(machines.map((machine) => machine.cost()));
  const line = (what: string, [ours = Number.NaN, theirs = Number.NaN]: readonly number[]) =>
    process.stdout.write(compared(what, ours, theirs));
  process.stdout.write(`load ${load()}\n\n${heading()}`);
  line("docker run --rm busybox true (s)", runs.map(median));
  const idle = `${idleContainers} idle containers`;
  line(
    `${idle}: processor time in ${idleMs / 1_000} s (s)`,
    after.map(({ cpu }, at) => cpu - (before[at]?.cpu ?? 0)),
  );
  line(
    `${idle}: memory, PSS (MB)`,
    after.map(({ memory }) => memory),
  );
} finally {
  for (const [at, engine] of engines.entries()) {
    await nodeScript(folder, engine, "kill", `shbench${at + 1}`).catch(() => {});
  }
  if (first !== undefined) await nodeScript(folder, first, "net-down", String(engines.length));
  await rm(folder, { recursive: true, force: true }).catch(() => {});
  await sweep();
}
