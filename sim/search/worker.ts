/** A process that runs one case after another. It is replaced when it hangs, crashes or grows. */
import { type ChildProcess, fork } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Case, Failure } from "./cases.ts";

/** A process sends one reply when it is ready, and one for each case. */
export interface Reply {
  readonly failure: Failure | null;
  readonly memoryBytes: number;
}

/** A larger process is replaced, so that no seed fails for what earlier ones have left behind. */
const memoryBytesMax = 1.5 * 1024 ** 3;
const outputLengthMax = 8_000;

export class Worker {
  readonly #program: string;
  readonly #deadlineMs: number;
  #process: { readonly child: ChildProcess; readonly ended: Promise<void> } | null = null;
  #output = "";
  #onReply: (reply: Reply | string) => void = () => {};

  constructor(program: string, deadlineMs: number) {
    this.#program = program;
    this.#deadlineMs = deadlineMs;
  }

  /** Starts the process unless it runs. Rejects if it cannot start, which is no fault of a seed. */
  async start(): Promise<void> {
    if (this.#process !== null) return;
    const directory = mkdtempSync(join(tmpdir(), "shoal-search-"));
    // In a session of its own, the process does not get the terminal's Ctrl-C.
    const child = fork(this.#program, [String(process.pid), directory], {
      detached: true,
      stdio: ["ignore", "ignore", "pipe", "ipc"],
      env: { ...process.env, TMPDIR: directory },
    });
    const note = (text: unknown) => {
      this.#output = (this.#output + String(text)).slice(-outputLengthMax);
    };
    child.on("error", note).stderr?.on("data", note);
    child.on("message", (message) => this.#onReply(message as Reply));
    const ended = new Promise<void>((resolve) => {
      child.once("close", (code, signal) => {
        rmSync(directory, { recursive: true, force: true });
        this.#process = null;
        this.#onReply(`the process ends with ${signal ?? `the exit code ${code}`}`);
        resolve();
      });
    });
    this.#process = { child, ended };
    const reply = await this.#receive();
    if (typeof reply === "string") throw new Error(`starting a worker: ${reply}\n${this.#output}`);
  }

  async run(one: Case): Promise<Failure | null> {
    await this.start();
    this.#output = "";
    this.#process?.child.send(one);
    const reply = await this.#receive();
    if (typeof reply === "string") return { case: one, summary: reply, details: this.#output };
    if (reply.memoryBytes > memoryBytesMax) await this.stop();
    return reply.failure;
  }

  async stop(): Promise<void> {
    this.#process?.child.kill("SIGKILL");
    await this.#process?.ended;
  }

  /** Returns the next reply. Without one, it stops the process and returns the reason. */
  async #receive(): Promise<Reply | string> {
    let timer: NodeJS.Timeout | undefined;
    const reply = await new Promise<Reply | string>((resolve) => {
      const reason = `the run does not end within ${this.#deadlineMs / 1_000} s`;
      timer = setTimeout(resolve, this.#deadlineMs, reason);
      this.#onReply = resolve;
    });
    clearTimeout(timer);
    if (typeof reply === "string") await this.stop();
    return reply;
  }
}
