/** Chooses the task from which a service's queue is read, and keeps the answer. */
import type { InstantMs } from "../../../lib/clock.ts";
import type { Task } from "../../../model/task.ts";
import type { QueueReading, ScalingToAgent } from "../../../wire/scaling.ts";
import type { QueueAddress } from "../model/labels.ts";
import { queueAgeMsMax, queueIntervalMs, queueProblemLengthMax } from "../model/limits.ts";
import { isAmount } from "./samples.ts";

export interface QueueRequest {
  readonly nodeId: string;
  readonly message: ScalingToAgent;
}

export class QueuePoll {
  #address = "";
  #asked: { readonly taskId: string; readonly at: InstantMs; isAnswered: boolean } | null = null;
  /** It advances after each failure, so that one sick node does not hide the queue. */
  #cursor = 0;
  #length: { readonly length: number; readonly at: InstantMs } | null = null;
  #problem = "";

  /** Returns the request to send now, or null if none is due. */
  next(address: QueueAddress, serving: readonly Task[], now: InstantMs): QueueRequest | null {
    if (JSON.stringify(address) !== this.#address) {
      this.#address = JSON.stringify(address);
      [this.#asked, this.#length, this.#problem] = [null, null, "the queue has not been read yet"];
    }
    if (this.#asked !== null && now - this.#asked.at < queueIntervalMs) return null;
    if (this.#asked?.isAnswered === false) this.#fail("the task's node does not answer");
    const task = serving[this.#cursor % serving.length];
    if (task?.nodeId == null) return null;
    this.#asked = { taskId: task.id, at: now, isAnswered: false };
    return { nodeId: task.nodeId, message: { kind: "read-queue", taskId: task.id, address } };
  }

  /** Accepts one answer to the last request. The caller has checked that it is from the task's node. */
  receive(taskId: string, reading: unknown, now: InstantMs): void {
    if (this.#asked?.taskId !== taskId || this.#asked.isAnswered) return;
    this.#asked.isAnswered = true;
    const { length, problem } = (reading ?? {}) as { length?: unknown; problem?: unknown };
    if (isAmount(length)) this.#length = { length, at: now };
    else this.#fail(typeof problem === "string" ? problem : "the node's answer is malformed");
  }

  read(now: InstantMs): QueueReading {
    const last = this.#length;
    return last !== null && now - last.at <= queueAgeMsMax ? last : { problem: this.#problem };
  }

  #fail(problem: string): void {
    this.#cursor += 1;
    this.#problem = `reading the queue failed: ${problem.slice(0, queueProblemLengthMax)}`;
  }
}
