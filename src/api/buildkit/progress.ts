/** The steps of a build as BuildKit's clients draw them, for whoever asks for the status of the build. */

import { createHash } from "node:crypto";
import type { BuildLine, BuildPlace, BuildStep } from "../../backend/builds.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import { type EncodableOf, encode } from "./protobuf.ts";

/** Messages that wait for a client which has not asked yet; then the oldest go. */
const heldMessagesMax = 10_000;
const streams = { stdout: 1, stderr: 2 } as const;

type Instant = EncodableOf<"Time">;
type Listener = (message: Uint8Array | null) => Promise<void>;

export class BuildProgress {
  readonly #ref: string;
  readonly #now: () => number;
  readonly #began = new Map<string, Instant>();
  #held: Uint8Array[] = [];
  #listener: Listener | null = null;
  #isEnded = false;
  /** The lines that the failure of the build is about. */
  place: BuildPlace | null = null;

  constructor(ref: string, now: () => number) {
    this.#ref = ref;
    this.#now = now;
  }

  /** Hands `listener` all messages, and null at the end. */
  async listen(listener: Listener): Promise<void> {
    for (const message of this.#held.splice(0)) await listener(message);
    if (this.#isEnded) await listener(null);
    else this.#listener = listener;
  }

  async end(): Promise<void> {
    this.#isEnded = true;
    await this.#listener?.(null);
    this.#listener = null;
  }

  async tell(line: BuildLine): Promise<void> {
    if ("step" in line) await this.#send({ vertexes: [this.#vertexOf(line)] });
    else if ("place" in line) this.place = line.place;
    else if ("by" in line) {
      const text = Buffer.from(line.text);
      const vertex = this.#digestOf(line.by);
      const log = { vertex, timestamp: this.#time(), stream: streams[line.stream], text };
      await this.#send({ logs: [log] });
    } else if ("of" in line) {
      const { of, part, current, total, isDone } = line;
      const timestamp = this.#time();
      const key = `${of} ${part}`;
      const started = this.#began.get(key) ?? timestamp;
      this.#began.set(key, started);
      const status = { id: part, vertex: this.#digestOf(of), current, total, timestamp, started };
      await this.#send({ statuses: [{ ...status, completed: isDone ? timestamp : null }] });
    }
  }

  #vertexOf({ step, name, state, error }: BuildStep) {
    const digest = this.#digestOf(step);
    if (state === "planned") return { digest, name };
    const now = this.#time();
    const started = this.#began.get(step) ?? now;
    this.#began.set(step, started);
    const completed = state === "running" ? null : now;
    return { digest, name, cached: state === "cached", started, completed, error };
  }

  /** Clients put the steps of several builds together by their digests. */
  #digestOf(step: string): string {
    return `sha256:${createHash("sha256").update(`${this.#ref} ${step}`).digest("hex")}`;
  }

  #time(): Instant {
    return timeOf(this.#now());
  }

  async #send(status: EncodableOf<"Status">): Promise<void> {
    const message = encode("Status", status);
    if (this.#listener !== null) return await this.#listener(message);
    this.#held.push(message);
    if (this.#held.length > heldMessagesMax) this.#held.shift();
  }
}

export function timeOf(ms: number): Instant {
  return { seconds: Math.floor(ms / 1_000), nanos: (ms % 1_000) * 1_000_000 };
}

/** Work that this side does after the build itself, told as its steps are. */
export class ExportReport {
  readonly #progress: BuildProgress;
  readonly #step: string;

  constructor(progress: BuildProgress, step: string) {
    this.#progress = progress;
    this.#step = step;
  }

  async step<T>(name: string, work: () => Promise<T>): Promise<T> {
    const tell = (state: BuildStep["state"], error = "") =>
      this.#progress.tell({ step: this.#step, name, state, error });
    await tell("running");
    try {
      const result = await work();
      await tell("done");
      return result;
    } catch (error) {
      await tell("failed", clientMessage(error));
      throw error;
    }
  }

  async part<T>(part: string, work: () => Promise<T>): Promise<T> {
    const status = { of: this.#step, part, current: 0, total: 0 };
    await this.#progress.tell({ ...status, isDone: false });
    const result = await work();
    await this.#progress.tell({ ...status, isDone: true });
    return result;
  }
}
