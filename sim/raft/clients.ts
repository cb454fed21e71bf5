/**
 * Simulated clients that read, write and compare-and-swap a few registers, one operation at a time,
 * and record the history.
 */

import type { KvOp, RegisterResult } from "../history/models.ts";
import type { Operation } from "../history/types.ts";
import type { SimRandom } from "../random.ts";
import type { Counts } from "./counts.ts";
import type { EventQueue } from "./event-queue.ts";
import type { FaultMix } from "./fault-mix.ts";
import type { Host } from "./host.ts";
import { type Command, REGISTERS } from "./registers.ts";
import type { SafetyChecker } from "./safety-checker.ts";

/** The maximum number of recorded operations per seed, across all clients. */
const OPERATIONS_MAX = 300;
/**
 * The number of attempts, each at a random manager, before a client records the outcome as unknown.
 */
const ATTEMPTS_MAX = 6;

/** The ID of the client whose writes make a deposed leader's state stale. */
const PROBE_CLIENT_ID = 3_000;

interface PendingOperation {
  readonly callTime: number;
  readonly command: Command;
  readonly padding: number;
  readonly acknowledgedIndex: number;
  attempts: number;
}

export class Clients {
  readonly history: Operation<KvOp, RegisterResult>[] = [];
  /** If true, clients start no new operations. */
  stopped = false;
  readonly #eventQueue: EventQueue;
  readonly #random: SimRandom;
  readonly #mix: FaultMix;
  readonly #hosts: readonly Host[];
  readonly #checker: SafetyChecker;
  readonly #counts: Counts;
  #logicalTime = 0;
  #operationCount = 0;
  #lastValue = 0;
  #backgroundSequence = 0;

  constructor(options: {
    readonly eventQueue: EventQueue;
    readonly random: SimRandom;
    readonly mix: FaultMix;
    readonly hosts: readonly Host[];
    readonly checker: SafetyChecker;
    readonly counts: Counts;
  }) {
    this.#eventQueue = options.eventQueue;
    this.#random = options.random;
    this.#mix = options.mix;
    this.#hosts = options.hosts;
    this.#checker = options.checker;
    this.#counts = options.counts;
  }

  start(): void {
    for (let client = 1; client <= this.#mix.clients; client += 1) this.#scheduleNext(client, 0);
  }

  /** Submits a background write and ignores its result. */
  submitBackgroundWrite(host: Host): void {
    this.#backgroundSequence += 1;
    const client = 1_000 + this.#random.below(4);
    const command: Command = {
      client,
      sequence: this.#backgroundSequence,
      verb: "write",
      register: 255,
      value: this.#backgroundSequence,
      from: 0,
    };
    host.submit(command, this.#padding(), () => {});
  }

  /** Reads at `host` and checks that the result includes every previously acknowledged write. */
  probe(host: Host): void {
    const acknowledgedIndex = this.#checker.acknowledgedIndex;
    host.read((_, applied) => this.#checkRead(host, acknowledgedIndex, applied));
  }

  /** Writes at `newLeader`, then reads at `deposedLeader` as soon as the write is acknowledged. */
  probeDeposedLeader(newLeader: Host, deposedLeader: Host): void {
    this.probe(deposedLeader);
    this.#backgroundSequence += 1;
    const sequence = this.#backgroundSequence;
    const command: Command = {
      client: PROBE_CLIENT_ID,
      sequence,
      verb: "write",
      register: 255,
      value: sequence,
      from: 0,
    };
    newLeader.submit(command, 0, (result) => {
      this.#checker.onAcknowledged(PROBE_CLIENT_ID, sequence, result);
      this.probe(deposedLeader);
    });
  }

  /** Reads every register at `host` one last time, and calls `done` when the host responds. */
  finalReads(host: Host, done: () => void): void {
    const callTime = this.#now();
    const acknowledgedIndex = this.#checker.acknowledgedIndex;
    host.read((registers, applied) => {
      this.#checkRead(host, acknowledgedIndex, applied);
      for (let register = 0; register < REGISTERS; register += 1)
        this.#record(0, callTime, toReadOp(register), {
          kind: "read",
          value: registers.value(register) || null,
        });
      done();
    });
  }

  #scheduleNext(client: number, sequence: number): void {
    const delayMs = this.#random.below(2 * this.#mix.thinkMsMean + 1);
    this.#eventQueue.after(delayMs, () => {
      if (!this.stopped && this.#operationCount < OPERATIONS_MAX) this.#begin(client, sequence + 1);
    });
  }

  #begin(client: number, sequence: number): void {
    this.#operationCount += 1;
    this.#counts["client operations"] += 1;
    this.#lastValue += 1;
    const verb = this.#random.pick(["read", "read", "write", "write", "cas"] as const);
    const command: Command = {
      client,
      sequence,
      verb,
      register: this.#random.below(REGISTERS),
      value: this.#lastValue,
      // Guess one of the most recent values, so that the swap sometimes succeeds.
      from: Math.max(0, this.#lastValue - 1 - this.#random.below(8)),
    };
    const pending: PendingOperation = {
      callTime: this.#now(),
      command,
      padding: this.#padding(),
      acknowledgedIndex: this.#checker.acknowledgedIndex,
      attempts: 0,
    };
    this.#attempt(pending, this.#random.pick(this.#hosts), { isFinished: false });
  }

  #attempt(pending: PendingOperation, host: Host, completion: { isFinished: boolean }): void {
    const { command, callTime } = pending;
    pending.attempts += 1;
    let isAccepted = true;
    if (command.verb === "read") {
      host.read((registers, applied) => {
        if (completion.isFinished) return;
        completion.isFinished = true;
        this.#checkRead(host, pending.acknowledgedIndex, applied);
        const value = registers.value(command.register) || null;
        this.#record(command.client, callTime, toReadOp(command.register), { kind: "read", value });
        this.#scheduleNext(command.client, command.sequence);
      });
    } else {
      isAccepted = host.submit(command, pending.padding, (result) => {
        if (completion.isFinished) return;
        completion.isFinished = true;
        this.#checker.onAcknowledged(command.client, command.sequence, result);
        this.#record(command.client, callTime, toWriteOp(command), toResult(command, result));
        this.#scheduleNext(command.client, command.sequence);
      });
    }
    if (completion.isFinished) return;
    const { electionTicks } = this.#mix;
    const timeoutMs = isAccepted ? this.#random.between(electionTicks * 2, electionTicks * 20) : 50;
    this.#eventQueue.after(timeoutMs, () => {
      if (completion.isFinished) return;
      if (pending.attempts < ATTEMPTS_MAX && !this.stopped) {
        this.#attempt(pending, this.#random.pick(this.#hosts), completion);
        return;
      }
      completion.isFinished = true;
      if (command.verb !== "read")
        this.history.push({
          process: command.client,
          call: callTime,
          return: null,
          op: toWriteOp(command),
          result: null,
        });
      this.#scheduleNext(command.client, command.sequence);
    });
  }

  #checkRead(host: Host, acknowledgedIndex: number, applied: number): void {
    this.#counts["linearizable reads"] += 1;
    if (applied < acknowledgedIndex)
      this.#checker.reportViolation(
        `a read at ${host.peer} saw entries through ${applied}; ${acknowledgedIndex} was acknowledged before the read started`,
      );
  }

  #record(process: number, callTime: number, op: KvOp, result: RegisterResult): void {
    this.history.push({ process, call: callTime, return: this.#now(), op, result });
  }

  #now(): number {
    this.#logicalTime += 1;
    return this.#logicalTime;
  }

  #padding(): number {
    return this.#mix.paddingBytesMax === 0 ? 0 : this.#random.below(this.#mix.paddingBytesMax + 1);
  }
}

function toReadOp(register: number): KvOp {
  return { kind: "read", key: String(register) };
}

function toWriteOp({ verb, register, value, from }: Command): KvOp {
  const key = String(register);
  if (verb === "cas") return { kind: "cas", key, from: from === 0 ? null : from, to: value };
  return { kind: "write", key, value };
}

function toResult({ verb }: Command, result: number): RegisterResult {
  return verb === "cas" ? { kind: "cas", swapped: result === 1 } : { kind: "write" };
}
