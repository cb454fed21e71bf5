/** Converts build progress into the status messages that BuildKit clients display. */

import { createHash } from "node:crypto";
import type { BuildErrorLocation, BuildLine, BuildStep } from "../../backend/builds.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { type Encodable, encode } from "./protobuf.ts";

/**
 * The maximum number of messages buffered until a client subscribes. The oldest messages are
 * dropped first.
 */
const bufferedMessagesMax = 10_000;
const streams = { stdout: 1, stderr: 2 } as const;

type Timestamp = Encodable<"Time">;
type Listener = (message: Uint8Array | null) => Promise<void>;

export class BuildProgress {
  readonly #ref: string;
  readonly #now: () => number;
  readonly #startTimes = new Map<string, Timestamp>();
  #buffered: Uint8Array[] = [];
  #listener: Listener | null = null;
  #isEnded = false;
  /** The Dockerfile lines that caused the build to fail. */
  errorLocation: BuildErrorLocation | null = null;

  constructor(ref: string, now: () => number) {
    this.#ref = ref;
    this.#now = now;
  }

  /** Calls `listener` with every message, and with null when the build ends. */
  async listen(listener: Listener): Promise<void> {
    for (const message of this.#buffered.splice(0)) await listener(message);
    if (this.#isEnded) await listener(null);
    else this.#listener = listener;
  }

  async end(): Promise<void> {
    this.#isEnded = true;
    await this.#listener?.(null);
    this.#listener = null;
  }

  async report(line: BuildLine): Promise<void> {
    if ("step" in line) await this.#send({ vertexes: [this.#toVertex(line)] });
    else if ("errorLocation" in line) this.errorLocation = line.errorLocation;
    else if ("outputStep" in line) {
      const text = Buffer.from(line.text);
      const vertex = this.#computeDigest(line.outputStep);
      const log = { vertex, timestamp: this.#timestamp(), stream: streams[line.stream], text };
      await this.#send({ logs: [log] });
    } else if ("parentStep" in line) {
      const { parentStep: stepId, subtask, current, total, isDone } = line;
      const timestamp = this.#timestamp();
      const key = `${stepId} ${subtask}`;
      const started = this.#startTimes.get(key) ?? timestamp;
      this.#startTimes.set(key, started);
      const status = {
        id: subtask,
        vertex: this.#computeDigest(stepId),
        current,
        total,
        timestamp,
        started,
      };
      await this.#send({ statuses: [{ ...status, completed: isDone ? timestamp : null }] });
    }
  }

  #toVertex({ step, name, state, error }: BuildStep) {
    const digest = this.#computeDigest(step);
    if (state === "planned") return { digest, name };
    const now = this.#timestamp();
    const started = this.#startTimes.get(step) ?? now;
    this.#startTimes.set(step, started);
    const completed = state === "running" ? null : now;
    return { digest, name, cached: state === "cached", started, completed, error };
  }

  /**
   * Includes the build reference in the digest, because clients merge steps with equal digests
   * across builds.
   */
  #computeDigest(step: string): string {
    return `sha256:${createHash("sha256").update(`${this.#ref} ${step}`).digest("hex")}`;
  }

  #timestamp(): Timestamp {
    return toTimestamp(this.#now());
  }

  async #send(status: Encodable<"Status">): Promise<void> {
    const message = encode("Status", status);
    if (this.#listener !== null) return await this.#listener(message);
    this.#buffered.push(message);
    if (this.#buffered.length > bufferedMessagesMax) this.#buffered.shift();
  }
}

export function toTimestamp(ms: number): Timestamp {
  return { seconds: Math.floor(ms / 1_000), nanos: (ms % 1_000) * 1_000_000 };
}

/** Reports the export work that follows a build as additional build steps. */
export class ExportReport {
  readonly #progress: BuildProgress;
  readonly #step: string;

  constructor(progress: BuildProgress, step: string) {
    this.#progress = progress;
    this.#step = step;
  }

  async step<T>(name: string, work: () => Promise<T>): Promise<T> {
    const report = (state: BuildStep["state"], error = "") =>
      this.#progress.report({ step: this.#step, name, state, error });
    await report("running");
    try {
      const result = await work();
      await report("done");
      return result;
    } catch (error) {
      await report("failed", clientMessage(error));
      throw error;
    }
  }

  async subtask<T>(subtask: string, work: () => Promise<T>): Promise<T> {
    const status = { parentStep: this.#step, subtask, current: 0, total: 0 };
    await this.#progress.report({ ...status, isDone: false });
    const result = await work();
    await this.#progress.report({ ...status, isDone: true });
    return result;
  }
}
