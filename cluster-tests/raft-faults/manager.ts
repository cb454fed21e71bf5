/**
 * A real shoald manager with its own disk and network, for fault injection. It can be killed,
 * paused, given a full disk, or made to fail syncs.
 */
import { type ChildProcess, spawn } from "node:child_process";
import {
  closeSync,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  rmdirSync,
} from "node:fs";
import { mkdir, open, readFile, rm, writeFile } from "node:fs/promises";
import { Agent } from "node:http";
import { join } from "node:path";
import { must, programs, run, until } from "../lib/command.ts";
import { type Answer, ask } from "./engine-api.ts";
import { failingSyncEnvironment } from "./failing-sync.ts";
import { Namespaces, onlyChildOf } from "./namespaces.ts";

/**
 * The size of a manager's disk, in bytes. A manager reserves 64 MiB for its log, and its log and
 * records need about the same again.
 */
const diskBytes: number = 192 * 1024 * 1024;
/** The time limit for a starting daemon's API to respond on a busy host, in milliseconds. */
export const startMsMax = 30_000;
/** The timeout for an API ping, in milliseconds. */
const pingMsMax = 1_000;
/** The maximum number of start attempts. */
const startsMax = 3;
/** The time limit for a daemon to exit after a stop request, in milliseconds. */
const endMsMax = 15_000;

/** How a daemon exited. */
export interface End {
  readonly code: number | null;
  readonly signal: string | null;
  /** The daemon's output since it started. */
  readonly said: string;
}
interface Daemon {
  /** The nsenter process, which waits for the daemon and pauses when the daemon is paused. */
  readonly waiter: ChildProcess;
  readonly pid: number;
  readonly ended: Promise<End>;
}

export class FaultyManager {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  readonly socket: string;
  readonly dataRoot: string;
  readonly machine: Namespaces;
  readonly #folder: string;
  readonly #library: string;
  readonly #agent: Agent = new Agent({ keepAlive: true });
  readonly #cgroupParent: string;
  #daemon: Daemon | null = null;
  /** How the last daemon exited. It is cleared when another one starts. */
  #lastEnd: End | null = null;
  #logRead = 0;
  #logRest = "";
  /** Called when a daemon exits without a stop request. */
  onEnd: (end: End) => void = () => {};
  /** True if the current fault is expected to make the daemon exit. */
  endExpected = false;

  private constructor(options: ManagerOptions, machine: Namespaces) {
    this.index = options.index;
    this.name = options.name;
    this.address = options.address;
    this.machine = machine;
    this.#folder = options.folder;
    this.#library = options.library;
    this.dataRoot = join(options.folder, "data");
    this.socket = join(options.folder, "docker.sock");
    this.#cgroupParent = `/shoal-rf-${options.name}-${process.pid}`;
  }

  /** Creates the machine and its disk, without starting a daemon. */
  static async create(options: ManagerOptions): Promise<FaultyManager> {
    const { folder } = options;
    await mkdir(join(folder, "data"), { recursive: true });
    await mkdir(join(folder, "exec"));
    const image = join(folder, "disk.img");
    await must("truncate", ["-s", String(diskBytes), image]);
    await must("mkfs.ext4", ["-q", "-m", "0", "-F", image]);
    const machine = await Namespaces.create(options.name);
    const manager = new FaultyManager(options, machine);
    try {
      // The loop device is released with its last mount, which disappears with the machine.
      await machine.inside("mount", "-o", "loop", image, manager.dataRoot);
    } catch (error) {
      await manager.destroy();
      throw error;
    }
    return manager;
  }

  get runs(): boolean {
    return this.#daemon !== null;
  }
  get logPath(): string {
    return join(this.#folder, "daemon.log");
  }
  get #control(): string {
    return join(this.#folder, "sync-control");
  }

  /**
   * Starts the daemon unless it is running, without waiting for its API. Set `endExpected` if it
   * may exit immediately.
   */
  async start(endExpected = false): Promise<void> {
    if (this.#daemon !== null) return;
    this.endExpected = endExpected;
    this.#lastEnd = null;
    const [program = "", ...rest] = this.machine.entered(
      "env",
      ...failingSyncEnvironment(this.#library, this.#control),
      ...[join(programs, "shoald"), "--data-root", this.dataRoot],
      ...["--exec-root", join(this.#folder, "exec"), "-H", `unix://${this.socket}`],
      ...["--cgroup-parent", this.#cgroupParent, "--node-name", this.name],
    );
    const log = openSync(this.logPath, "a");
    const logFrom = fstatSync(log).size;
    const waiter = spawn(program, rest, { stdio: ["ignore", log, log] });
    closeSync(log);
    const ended = new Promise<End>((resolve) => {
      waiter.once("error", (error) => resolve({ code: null, signal: null, said: String(error) }));
      waiter.once("exit", (code, signal) => {
        this.#daemon = null;
        const said = readFileSync(this.logPath).subarray(logFrom).toString("utf8");
        const end = { code, signal, said };
        this.#lastEnd = end;
        resolve(end);
        if (!this.endExpected) this.onEnd(end);
      });
    });
    const pid = await until(`the daemon of ${this.name} to be started`, async () => {
      if (waiter.exitCode !== null || waiter.signalCode !== null) return -1;
      return onlyChildOf(waiter.pid ?? 0) || null;
    });
    const isOver = waiter.exitCode !== null || waiter.signalCode !== null;
    if (!isOver) this.#daemon = { waiter, pid, ended };
  }

  /**
   * Starts the daemon if necessary, and resolves when its API responds. Throws with the daemon's
   * output if it exits repeatedly.
   */
  async answers(): Promise<void> {
    let starts = 0;
    const error = await until(
      `shoald of ${this.name} to answer (${this.logPath})`,
      async () => {
        if (this.#daemon === null) {
          if (starts === startsMax) return `it ended ${startsMax} times`;
          starts += 1;
          await this.start();
        }
        return (await this.isUp()) ? "" : null;
      },
      startMsMax,
    );
    if (error !== "") throw new Error(`starting shoald of ${this.name}: ${error}, see its log`);
  }

  /** Resolves when a starting daemon either responds or has exited. */
  async finishesStarting(): Promise<void> {
    await until(
      `shoald of ${this.name} to answer or exit (${this.logPath})`,
      async () => (this.#daemon === null || (await this.isUp()) ? true : null),
      startMsMax,
    );
  }

  /** Returns true if the daemon's API responds. */
  async isUp(): Promise<boolean> {
    const answer = await this.ask("GET", "/_ping", null, pingMsMax);
    return answer.kind === "answered" && answer.status === 200;
  }

  async ask(
    method: "GET" | "POST",
    path: string,
    body: unknown = null,
    timeoutMs = 30_000,
  ): Promise<Answer> {
    return await ask({
      socket: this.socket,
      agent: this.#agent,
      method,
      path,
      body,
      timeoutMs,
    });
  }

  /** Kills the daemon with SIGKILL, even if it is paused. Resolves when it has exited. */
  async kill(): Promise<void> {
    await this.#end("SIGKILL");
  }
  /** Stops the daemon gracefully. */
  async stop(): Promise<End | null> {
    return await this.#end("SIGTERM");
  }
  /** Pauses all threads of the daemon. */
  pause(): void {
    if (this.#daemon !== null) sendSignal(this.#daemon.pid, "SIGSTOP");
  }
  resume(): void {
    if (this.#daemon === null) return;
    sendSignal(this.#daemon.pid, "SIGCONT");
    this.#daemon.waiter.kill("SIGCONT");
  }

  async #end(name: "SIGKILL" | "SIGTERM"): Promise<End | null> {
    const daemon = this.#daemon;
    if (daemon === null) return null;
    this.endExpected = true;
    sendSignal(daemon.pid, name);
    if (name === "SIGKILL") daemon.waiter.kill("SIGCONT");
    return await this.waitEnd(endMsMax);
  }

  /**
   * Waits for the daemon to exit, and returns how it exited. Returns null if it is still running
   * after `ms`.
   */
  async waitEnd(ms: number): Promise<End | null> {
    if (this.#daemon === null) return this.#lastEnd;
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<null>((resolve) => {
      timer = setTimeout(() => resolve(null), ms);
    });
    const end = await Promise.race([this.#daemon.ended, late]);
    clearTimeout(timer);
    return end;
  }

  /** Makes the next sync of the Raft log fail, or all further syncs. */
  async failSyncs(mode: "always" | "once"): Promise<void> {
    await rm(`${this.#control}.hits`, { force: true });
    await writeFile(`${this.#control}.new`, mode);
    await must("mv", [`${this.#control}.new`, this.#control]);
  }
  /** Makes syncs succeed again. Returns the files whose syncs have failed since failSyncs(). */
  async healSyncs(): Promise<readonly string[]> {
    await rm(this.#control, { force: true });
    return await this.failedSyncs();
  }
  async failedSyncs(): Promise<readonly string[]> {
    if (!existsSync(`${this.#control}.hits`)) return [];
    const text = await readFile(`${this.#control}.hits`, "utf8");
    return text.split("\n").filter(Boolean);
  }

  /** Fills the disk completely. */
  async fillDisk(): Promise<void> {
    const filler = join(this.dataRoot, "filler");
    const script = `
      free=$(( $(stat -f -c '%a*%S' ${this.dataRoot}) - 1048576 ))
      [ $free -le 0 ] || fallocate -l $free ${filler} || true
      cat /dev/zero > ${filler}2 2>/dev/null || true`;
    await this.machine.inside("sh", "-c", script);
  }
  async freeDisk(): Promise<void> {
    const filler = join(this.dataRoot, "filler");
    await this.machine.inside("rm", "-f", filler, `${filler}2`);
  }

  /** Returns the complete log lines that were written since the last call. */
  async newLines(): Promise<readonly string[]> {
    if (!existsSync(this.logPath)) return [];
    const file = await open(this.logPath, "r");
    try {
      const { size } = await file.stat();
      const bytes = Buffer.alloc(size - this.#logRead);
      await file.read(bytes, 0, bytes.length, this.#logRead);
      this.#logRead = size;
      const lines = (this.#logRest + bytes.toString("utf8")).split("\n");
      this.#logRest = lines.pop() ?? "";
      return lines;
    } finally {
      await file.close();
    }
  }

  /**
   * Returns the host paths of the manager's Raft log directories. They are valid while the machine
   * exists.
   */
  raftDirectories(): readonly string[] {
    const swarm = this.machine.outside(join(this.dataRoot, "swarm"));
    return readdirSync(swarm)
      .filter((name) => name.startsWith("raft-"))
      .map((name) => join(swarm, name));
  }

  /** Kills everything in the machine and removes its disk. The daemon's log file is kept. */
  async destroy(): Promise<void> {
    this.endExpected = true;
    this.#agent.destroy();
    await this.machine.close();
    await until(`the cgroups of ${this.name} to be empty`, async () => {
      for (const path of this.#cgroups()) removeTree(path);
      return this.#cgroups().length === 0 ? true : null;
    });
    const disk = join(this.#folder, "disk.img");
    await until(`the disk of ${this.name} to be let go`, async () => {
      const { out } = await run("losetup", ["-j", disk]);
      return out === "" ? true : null;
    });
    for (const name of ["disk.img", "data", "exec", "docker.sock"])
      await rm(join(this.#folder, name), { recursive: true, force: true });
  }

  #cgroups(): readonly string[] {
    const root = "/sys/fs/cgroup";
    return [root, ...readdirSync(root).map((name) => join(root, name))]
      .map((path) => join(path, this.#cgroupParent))
      .filter((path) => existsSync(path));
  }
}

export interface ManagerOptions {
  readonly index: number;
  readonly name: string;
  readonly address: string;
  /** The manager's own directory, on a disk-backed file system. */
  readonly folder: string;
  /** The library that buildFailingSync() built. */
  readonly library: string;
}

/**
 * Sends a signal. It is not an error if the process has just exited, because its waiter will report
 * that.
 */
function sendSignal(pid: number, name: NodeJS.Signals): void {
  try {
    process.kill(pid, name);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

function removeTree(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true })) {
    if (entry.isDirectory()) removeTree(join(path, entry.name));
  }
  rmdirSync(path);
}
