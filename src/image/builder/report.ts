/** Tells how a build goes, in the words of the classic builder and as the steps that BuildKit's clients draw. */

import type { BuildLine, BuildPlace, BuildStep } from "../../backend/builds.ts";
import { ShoalError } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";

/** Shortest time between two reports of one transfer, in milliseconds. */
const reportEveryMs = 100;

/** A command ended with another code than 0. */
export class CommandFailure extends ShoalError {
  readonly exitCode: number;
  /** BuildKit's words for it, which its clients show. */
  readonly reason: string;
  constructor(command: string, exitCode: number) {
    super("invalid", `The command '${command}' returned a non-zero code: ${exitCode}`);
    this.exitCode = exitCode;
    this.reason = `process "${command}" did not complete successfully: exit code: ${exitCode}`;
  }
}

export class BuildReport {
  readonly #tell: (line: BuildLine) => Promise<void>;
  readonly #now: () => number;
  #steps = 0;
  readonly #planned = new Map<string, string>();
  #current: string | null = null;
  #isCached = false;

  constructor(tell: (line: BuildLine) => Promise<void>, now: () => number) {
    this.#tell = tell;
    this.#now = now;
  }

  /** Text of the classic builder alone. */
  async say(text: string): Promise<void> {
    await this.#tell({ text });
  }

  async line(line: BuildLine): Promise<void> {
    if (!("status" in line) || this.#current === null) return await this.#tell(line);
    await this.#tell(line);
    if (line.id === "" || line.current === null) return;
    const { id, status, current, total } = line;
    const part = `${id} ${status.toLowerCase()}`;
    await this.#part(part, current, total ?? 0, current === total);
  }

  async output(text: string, stream: "stdout" | "stderr"): Promise<void> {
    await this.#tell({ by: this.#current ?? "", text, stream });
  }

  /** The lines that the failure which follows is about. */
  async place(place: BuildPlace): Promise<void> {
    await this.#tell({ place });
  }

  /** Names steps that are to come. */
  async plan(names: Iterable<string>): Promise<void> {
    for (const name of names) {
      const step = String(this.#steps++);
      this.#planned.set(name, step);
      await this.#tell({ step, name, state: "planned", error: "" });
    }
  }

  /** Tells of `work` from its begin to its end. */
  async step<T>(name: string, work: () => Promise<T>): Promise<T> {
    const step = this.#planned.get(name) ?? String(this.#steps++);
    const tell = (state: BuildStep["state"], error = "") =>
      this.#tell({ step, name, state, error });
    const before = this.#current;
    this.#current = step;
    this.#isCached = false;
    await tell("running");
    try {
      const result = await work();
      await tell(this.#isCached ? "cached" : "done");
      return result;
    } catch (error) {
      await tell("failed", error instanceof CommandFailure ? error.reason : clientMessage(error));
      throw error;
    } finally {
      this.#current = before;
    }
  }

  /** The result of the step was there. */
  async cached(): Promise<void> {
    this.#isCached = true;
    await this.say(" ---> Using cache\n");
  }

  /** As `cached`, for a step that the classic builder says nothing of. */
  found(): void {
    this.#isCached = true;
  }

  /** Passes on what is transferred, and tells how much that is. */
  async *transfer(part: string, bytes: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    let told = this.#now();
    let sum = 0;
    for await (const chunk of bytes) {
      sum += chunk.byteLength;
      yield chunk;
      if (this.#now() - told < reportEveryMs) continue;
      told = this.#now();
      await this.#part(part, sum, 0, false);
    }
    await this.#part(part, sum, 0, true);
  }

  /** Tells of a part of the current step. */
  async part<T>(part: string, work: () => Promise<T>): Promise<T> {
    await this.#part(part, 0, 0, false);
    const result = await work();
    await this.#part(part, 0, 0, true);
    return result;
  }

  async #part(part: string, current: number, total: number, isDone: boolean): Promise<void> {
    const of = this.#current;
    if (of !== null) await this.#tell({ of, part, current, total, isDone });
  }
}
