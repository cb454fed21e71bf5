/** Holds the copy of a volume in the middle of a pass. On tmpfs, every pass opens every file. */
import { type ChildProcessByStdio, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";
import { onTestFinished } from "vitest";
import { checkout, must } from "./command.ts";

export async function buildPassGate(storage: string): Promise<void> {
  await must("cc", [
    "-o",
    join(storage, "pass-gate"),
    join(checkout, "cluster-tests/lib/pass-gate.c"),
  ]);
}

export class PassGate {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #lines: AsyncIterator<string>;
  readonly #exited: Promise<unknown>;

  private constructor(storage: string, directory: string) {
    const files = ["gate-1", "gate-2"].map((name) => join(directory, name));
    this.#child = spawn(join(storage, "pass-gate"), files, { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: this.#child.stdout })[Symbol.asyncIterator]();
    this.#exited = once(this.#child, "exit");
  }

  /** Puts a gate into the directory of a volume. A pass waits at it for at most 45 seconds. */
  static async open(storage: string, directory: string): Promise<PassGate> {
    const gate = new PassGate(storage, directory);
    onTestFinished(() => gate.close());
    await gate.#lines.next();
    return gate;
  }

  /** Lets passes through until one arrives while the condition holds, or the gate is closed. */
  async holdWhen(condition: () => Promise<boolean>): Promise<void> {
    while ((await this.#lines.next()).done !== true && !(await condition())) {
      this.#child.stdin.write("\n");
    }
  }

  /** Removes the gate, so that all passes continue. */
  async close(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#exited;
  }
}
