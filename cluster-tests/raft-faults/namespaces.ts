/**
 * An isolated machine with its own mount, network, PID and UTS namespaces. They are destroyed
 * whenever this process exits.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { must, type Outcome, run } from "../lib/command.ts";

export class Namespaces {
  readonly name: string;
  readonly #keeper: ChildProcess;
  readonly #initPid: number;

  private constructor(name: string, keeper: ChildProcess) {
    this.name = name;
    this.#keeper = keeper;
    this.#initPid = onlyChildOf(keeper.pid ?? 0);
  }

  static async create(name: string): Promise<Namespaces> {
    // PID 1 reads a pipe from this process and exits when it closes. The kernel then kills all
    // other processes in the namespace.
    const keeper = spawn(
      "unshare",
      [
        ...["--mount", "--net", "--pid", "--uts", "--fork", "--kill-child", "--mount-proc"],
        ...["--propagation", "private", "sh", "-c"],
        `hostname ${name}; ip link set lo up; echo up; exec cat`,
      ],
      { stdio: ["pipe", "pipe", "inherit"] },
    );
    await new Promise<void>((resolve, reject) => {
      keeper.stdout?.once("data", () => resolve());
      keeper.once("error", reject);
      keeper.once("exit", (code) => reject(new Error(`the keeper of ${name} ended: ${code}`)));
    });
    return new Namespaces(name, keeper);
  }

  /** The host PID of the machine's PID 1. */
  get initPid(): number {
    return this.#initPid;
  }

  /** Returns the argv that runs `command` inside the machine. */
  entered(...command: readonly string[]): string[] {
    return ["nsenter", "-t", String(this.#initPid), "-m", "-n", "-p", "-u", "--", ...command];
  }

  /** Runs a command that must succeed inside the machine, and returns its trimmed output. */
  async inside(...command: readonly string[]): Promise<string> {
    const [program = "", ...rest] = this.entered(...command);
    return await must(program, rest);
  }

  async tryInside(...command: readonly string[]): Promise<Outcome> {
    const [program = "", ...rest] = this.entered(...command);
    return await run(program, rest);
  }

  /**
   * Runs a host command that must succeed in only the machine's network namespace, and returns its
   * trimmed output.
   */
  async withNetwork(...command: readonly string[]): Promise<string> {
    return await must("nsenter", ["-t", String(this.#initPid), "-n", "--", ...command]);
  }

  /** Returns the host path of a file in the machine. It is valid while the machine exists. */
  outside(path: string): string {
    return `/proc/${this.#initPid}/root${path}`;
  }

  /** Kills everything in the machine. It is safe to call more than once. */
  async close(): Promise<void> {
    if (this.#keeper.exitCode !== null || this.#keeper.signalCode !== null) return;
    const ended = new Promise<void>((resolve) => this.#keeper.once("exit", () => resolve()));
    this.#keeper.stdin?.end();
    await ended;
  }
}

/** Returns the PID of a process's only child, or 0 if it has none. */
export function onlyChildOf(pid: number): number {
  const [child = ""] = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ");
  return Number(child);
}
