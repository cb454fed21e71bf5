/**
 * Reports build progress, both as classic builder output and as the steps that BuildKit clients
 * display.
 */

import type { BuildErrorLocation, BuildLine, BuildStep } from "../../backend/builds.ts";
import { ShoalError } from "../../lib/errors.ts";
import { clientMessage } from "../../lib/go-errors.ts";

/** Minimum interval between progress reports for one transfer, in milliseconds. */
const reportIntervalMs = 100;

/** A RUN command exited with a non-zero code. */
export class CommandFailure extends ShoalError {
  readonly exitCode: number;
  /** The message in BuildKit's wording, which BuildKit clients display. */
  readonly reason: string;
  constructor(command: string, exitCode: number, hint: string | null = null) {
    const ending = hint === null ? exitCode : `${exitCode}. ${hint}`;
    super("invalid", `The command '${command}' returned a non-zero code: ${ending}`);
    this.exitCode = exitCode;
    this.reason = `process "${command}" did not complete successfully: exit code: ${ending}`;
  }
}

export class BuildReport {
  readonly #emit: (line: BuildLine) => Promise<void>;
  readonly #now: () => number;
  #stepCount = 0;
  readonly #plannedStepIds = new Map<string, string>();
  #currentStep: string | null = null;
  #isCached = false;

  constructor(emit: (line: BuildLine) => Promise<void>, now: () => number) {
    this.#emit = emit;
    this.#now = now;
  }

  /** Emits text that only classic builder clients display. */
  async print(text: string): Promise<void> {
    await this.#emit({ text });
  }

  /** Emits a warning as output of the current step, which all clients display. */
  async warn(text: string): Promise<void> {
    const outputStep = this.#currentStep ?? "";
    await this.#emit({ outputStep, text: `WARNING: ${text}\n`, stream: "stderr", warning: text });
  }

  async line(line: BuildLine): Promise<void> {
    if (!("status" in line) || this.#currentStep === null) return await this.#emit(line);
    await this.#emit(line);
    if (line.id === "" || line.current === null) return;
    const { id, status, current, total } = line;
    const subtask = `${id} ${status.toLowerCase()}`;
    await this.#reportProgress(subtask, current, total ?? 0, current === total);
  }

  async emitOutput(text: string, stream: "stdout" | "stderr"): Promise<void> {
    await this.#emit({ outputStep: this.#currentStep ?? "", text, stream });
  }

  /** Reports the Dockerfile lines that the next error refers to. */
  async reportErrorLocation(location: BuildErrorLocation): Promise<void> {
    await this.#emit({ errorLocation: location });
  }

  /** Announces upcoming steps. */
  async announceSteps(names: Iterable<string>): Promise<void> {
    for (const name of names) {
      const step = String(this.#stepCount++);
      this.#plannedStepIds.set(name, step);
      await this.#emit({ step, name, state: "planned", error: "" });
    }
  }

  /** Runs `work` as a step, reporting its start and its outcome. */
  async step<T>(name: string, work: () => Promise<T>): Promise<T> {
    const step = this.#plannedStepIds.get(name) ?? String(this.#stepCount++);
    const emit = (state: BuildStep["state"], error = "") =>
      this.#emit({ step, name, state, error });
    const parentStep = this.#currentStep;
    this.#currentStep = step;
    this.#isCached = false;
    await emit("running");
    try {
      const result = await work();
      await emit(this.#isCached ? "cached" : "done");
      return result;
    } catch (error) {
      await emit("failed", error instanceof CommandFailure ? error.reason : clientMessage(error));
      throw error;
    } finally {
      this.#currentStep = parentStep;
    }
  }

  /** Marks the current step as a cache hit and prints "Using cache". */
  async reportCacheHit(): Promise<void> {
    this.#isCached = true;
    await this.print(" ---> Using cache\n");
  }

  /** Marks the current step as a cache hit without printing anything. */
  markCached(): void {
    this.#isCached = true;
  }

  /** Passes a byte stream through and reports the number of bytes transferred. */
  async *trackTransfer(
    subtask: string,
    bytes: AsyncIterable<Uint8Array>,
  ): AsyncGenerator<Uint8Array> {
    let lastReportAt = this.#now();
    let totalBytes = 0;
    for await (const chunk of bytes) {
      totalBytes += chunk.byteLength;
      yield chunk;
      if (this.#now() - lastReportAt < reportIntervalMs) continue;
      lastReportAt = this.#now();
      await this.#reportProgress(subtask, totalBytes, 0, false);
    }
    await this.#reportProgress(subtask, totalBytes, 0, true);
  }

  /** Runs `work` and reports it as a subtask of the current step. */
  async runSubtask<T>(subtask: string, work: () => Promise<T>): Promise<T> {
    await this.#reportProgress(subtask, 0, 0, false);
    const result = await work();
    await this.#reportProgress(subtask, 0, 0, true);
    return result;
  }

  async #reportProgress(
    subtask: string,
    current: number,
    total: number,
    isDone: boolean,
  ): Promise<void> {
    const currentStep = this.#currentStep;
    if (currentStep !== null)
      await this.#emit({ parentStep: currentStep, subtask, current, total, isDone });
  }
}
