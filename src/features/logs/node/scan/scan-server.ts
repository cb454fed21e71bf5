/** Runs scans step by step, in the thread that all searches of a node share. */
import { setImmediate } from "node:timers/promises";
import { errorMessage } from "../../../../lib/errors.ts";
import { scanMsMax } from "../../model/limits.ts";
import type { LineBatch, LogLine } from "../../model/task-log.ts";
import type { Budget } from "./matcher.ts";
import { type ScanRequest, scan } from "./scan.ts";

const sliceMs = 20;
/** Batches are collected for this long, unless they fill a message. */
const collectMs = 100;
const messageCharactersMax: number = 128 * 1024;
/** The fields of a line besides its text. */
const lineCharacters = 120;

/** `next` has the request the first time. Each `next` is answered with one ScanStep. */
export type ScanCommand =
  | { readonly kind: "next"; readonly id: number; readonly request: ScanRequest | null }
  | { readonly kind: "close"; readonly id: number };

export type ScanStep =
  /** The lines are JSON text, so that the daemon's event loop only passes them on. */
  | {
      readonly kind: "lines";
      readonly json: string;
      readonly taskIds: readonly string[];
      readonly reached: string;
    }
  | { readonly kind: "finished"; readonly limit: string | null }
  | { readonly kind: "failed"; readonly reason: string };

/** Returns the handler for the commands. */
export function createScanServer(
  reply: (id: number, step: ScanStep) => void,
  durationMsMax: number = scanMsMax,
): (command: ScanCommand) => void {
  const scans = new Map<number, RunningScan>();
  return (command) => {
    const { id } = command;
    if (command.kind === "close") {
      scans.get(id)?.close();
      scans.delete(id);
      return;
    }
    if (command.request !== null) scans.set(id, new RunningScan(command.request, durationMsMax));
    void scans
      .get(id)
      ?.next()
      .then((step) => reply(id, step));
  };
}

class OutOfTime extends Error {}

class RunningScan implements Budget {
  readonly #steps: AsyncGenerator<ScanStep>;
  readonly #limit: string;
  #remainingMs: number;
  #resumedAt = 0;
  #sliceEndsAt = 0;

  constructor(request: ScanRequest, durationMsMax: number) {
    this.#remainingMs = request.filter.isServiceLog ? Number.POSITIVE_INFINITY : durationMsMax;
    this.#limit = `${durationMsMax / 1000} s`;
    this.#steps = toSteps(scan(request, this));
  }

  async next(): Promise<ScanStep> {
    this.#resumedAt = performance.now();
    try {
      return (await this.#steps.next()).value ?? { kind: "finished", limit: null };
    } catch (error) {
      if (error instanceof OutOfTime) return { kind: "finished", limit: this.#limit };
      return { kind: "failed", reason: errorMessage(error) };
    } finally {
      this.#remainingMs -= performance.now() - this.#resumedAt;
    }
  }

  close(): void {
    this.#remainingMs = 0;
    // The search has no client that could be told of a failure.
    this.#steps.return(undefined).catch(() => {});
  }

  isSliceOver(): boolean {
    return performance.now() >= this.#sliceEndsAt;
  }

  async nextSlice(): Promise<void> {
    await setImmediate();
    if (performance.now() - this.#resumedAt >= this.#remainingMs) throw new OutOfTime();
    this.#sliceEndsAt = performance.now() + sliceMs;
  }
}

/** Joins small batches and splits large ones. */
async function* toSteps(batches: AsyncIterable<LineBatch>): AsyncGenerator<ScanStep> {
  let [lines, characters, reached] = [[] as LogLine[], 0, ""];
  let sendAt = performance.now() + collectMs;
  const takeStep = (): ScanStep => {
    const taskIds = [...new Set(lines.map(({ taskId }) => taskId))];
    const json = JSON.stringify(lines);
    [lines, characters, sendAt] = [[], 0, performance.now() + collectMs];
    return { kind: "lines", json, taskIds, reached };
  };
  try {
    for await (const batch of batches) {
      for (const line of batch.lines) {
        lines.push(line);
        characters += line.text.length + lineCharacters;
        if (line.attributes !== undefined) characters += JSON.stringify(line.attributes).length;
        if (characters >= messageCharactersMax) yield takeStep();
      }
      if (batch.reached > reached) reached = batch.reached;
      if (performance.now() >= sendAt) yield takeStep();
    }
  } catch (error) {
    yield takeStep();
    throw error;
  }
  if (lines.length > 0) yield takeStep();
}
