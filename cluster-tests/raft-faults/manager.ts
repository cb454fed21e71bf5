/**
 * A manager for fault injection: a `LoneNode` with its own disk, whose unexpected exits are reported.
 * It can be killed, paused, given a full disk, or made to fail syncs.
 */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { open, readFile, rename, rm, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { must, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { mountSmallDisk } from "../lib/small-disk.ts";
import { type Answer, ask } from "./answer.ts";
import { failingSyncEnvironment } from "./failing-sync.ts";

/** The time limit for a starting daemon's API to respond on a busy host, in milliseconds. */
const startMsMax = 30_000;
/** The timeout for an API ping, in milliseconds. */
const pingMsMax = 1_000;
/** The maximum number of start attempts. */
const startsMax = 3;
/** The time limit for a daemon to exit after a stop request, in milliseconds. */
const endMsMax = 15_000;
const saidBytesMax = 800;

/** How a daemon exited. */
export interface End {
  readonly code: number | null;
  readonly signal: string | null;
  /** The end of the manager's log. */
  readonly said: string;
}

export interface ManagerOptions {
  readonly index: number;
  readonly name: string;
  /** The node whose network the manager joins. */
  readonly hub: LoneNode;
  /** The file that receives the output of all its daemons. It outlives the manager. */
  readonly logPath: string;
  /** The library that buildFailingSync() built. */
  readonly library: string;
  /** Called when a daemon exits without a stop request. */
  readonly onEnd: (end: End) => void;
}

export class FaultyManager {
  readonly index: number;
  readonly name: string;
  readonly node: LoneNode;
  readonly logPath: string;
  readonly #control: string;
  readonly #onEnd: (end: End) => void;
  /** How the last daemon exited. It is null while one is running. */
  #end: End | null = null;
  #isEndExpected = false;
  #logRead = 0;
  #logRest = "";

  private constructor(options: ManagerOptions, node: LoneNode) {
    this.index = options.index;
    this.name = options.name;
    this.node = node;
    this.logPath = options.logPath;
    this.#control = join(node.folder, "sync-control");
    this.#onEnd = options.onEnd;
  }

  /** Creates the node and its disk, without starting a daemon. */
  static async create(options: ManagerOptions): Promise<FaultyManager> {
    const node = await LoneNode.create(options.name, options.index + 1, options.hub);
    const manager = new FaultyManager(options, node);
    try {
      await mountSmallDisk(node);
      const environment = failingSyncEnvironment(options.library, manager.#control).join(" ");
      const script = `exec env ${environment} ${node.program} "$@" >>${options.logPath} 2>&1`;
      node.program = join(node.folder, "logged-shoald");
      await writeFile(node.program, `#!/bin/sh\n${script}\n`, { mode: 0o755 });
      await writeFile(options.logPath, "");
    } catch (error) {
      await manager.destroy();
      throw error;
    }
    return manager;
  }

  /** Starts the daemon unless it is running, without waiting for its API. */
  start(): void {
    if (this.node.isRunning) return;
    this.#isEndExpected = false;
    this.#end = null;
    void this.node.launch().then((exit) => {
      const said = readFileSync(this.logPath).subarray(-saidBytesMax).toString();
      this.#end = { ...exit, said };
      if (!this.#isEndExpected) this.#onEnd(this.#end);
    });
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
        if (!this.node.isRunning) {
          if (starts === startsMax) return `it ended ${startsMax} times`;
          starts += 1;
          this.start();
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
      async () => (!this.node.isRunning || (await this.isUp()) ? true : null),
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
    return await ask({ socket: this.node.socket, method, path, body, timeoutMs });
  }

  /**
   * Signals the daemon, and returns how it exited, or null if it is still running. Unlike
   * `LoneNode.stop`, it leaves the socket of a killed daemon for the next one to replace.
   */
  async stop(signal: "TERM" | "KILL"): Promise<End | null> {
    if (!this.node.isRunning) return null;
    this.#isEndExpected = true;
    await this.node.signal(signal);
    return await until(`${this.name} to end`, async () => this.#end, endMsMax).catch(() => null);
  }

  /** Makes the next sync of the Raft log fail, or all further syncs. */
  async failSyncs(mode: "always" | "once"): Promise<void> {
    await rm(`${this.#control}.hits`, { force: true });
    await writeFile(`${this.#control}.new`, mode);
    await rename(`${this.#control}.new`, this.#control);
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
    const filler = join(this.node.dataRoot, "filler");
    const script = `
      free=$(( $(stat -f -c '%a*%S' ${this.node.dataRoot}) - 1048576 ))
      [ $free -le 0 ] || fallocate -l $free ${filler} || true
      cat /dev/zero > ${filler}2 2>/dev/null || true`;
    await this.node.inside("sh", "-c", script);
  }
  async freeDisk(): Promise<void> {
    const filler = join(this.node.dataRoot, "filler");
    await this.node.inside("rm", "-f", filler, `${filler}2`);
  }

  /** Returns the complete log lines that were written since the last call. */
  async newLines(): Promise<readonly string[]> {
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
   * Returns the host paths of the manager's Raft log directories. They are valid while the node
   * exists.
   */
  raftDirectories(): readonly string[] {
    const swarm = join(`/proc/${this.node.initPid}/root`, this.node.dataRoot, "swarm");
    return readdirSync(swarm)
      .filter((name) => name.startsWith("raft-"))
      .map((name) => join(swarm, name));
  }

  /** Removes the node, and waits until the kernel has released the loop device of its disk. */
  async destroy(): Promise<void> {
    this.#isEndExpected = true;
    await this.node.destroy();
    await until(`the disk of ${this.name} to be released`, async () => {
      const files = await must("losetup", ["--list", "--output", "BACK-FILE"]);
      return !files.includes(basename(this.node.folder)) || null;
    });
  }
}
