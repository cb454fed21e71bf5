/** Carries out the leader's orders for stacks whose lifetime has ended, and reports the results. */

import { after, type Clock, monotonic } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { AssignedTask, FeatureToAgent, FirstAssignments } from "../../../wire/session.ts";
import type { AgentContext, AgentPart } from "../../../worker/agent-part.ts";
import { getStack } from "../../access/model/user.ts";
import { type Outcome, outcomesMax } from "../model/lifetime.ts";
import type { StackOrder } from "../model/orders.ts";

const retryMs = 500;
/**
 * @limit Stacks and revisions: Wait of a node for the tasks of a removed stack to stop, in
 * milliseconds. It then keeps the volumes and images that they use, and reports them.
 */
export const stopWaitMsMax = 600_000;
/** The number of attempts after which an order is reported with its errors. */
const attemptsMax = 5;
const attemptPauseMs = 2_000;

/** The node's volumes and images. Every operation is idempotent. */
export interface StackHost {
  hasTaskContainers(stack: string): Promise<boolean>;
  /** Removes the ID of the lifetime from the volumes. */
  release(lifetimeId: string): Promise<void>;
  /** Returns an outcome for each object. `hasFailed` is true if another attempt may delete more. */
  delete(
    order: StackOrder,
    signal: AbortSignal,
  ): Promise<{ readonly outcomes: readonly Outcome[]; readonly hasFailed: boolean }>;
}

interface Job {
  readonly order: StackOrder;
  readonly abort: AbortController;
  /** The result, which is repeated in every new session. */
  outcomes: readonly Outcome[] | null;
}

export class StackOrdersPart implements AgentPart {
  readonly #host: StackHost;
  readonly #context: AgentContext;
  readonly #volumeJobsEnded: () => Promise<unknown>;
  readonly #jobs = new Map<string, Job>();
  readonly #running = new Set<Promise<void>>();
  readonly #adoptedIds = new Set<string>();

  /** `volumeJobsEnded` resolves when no canceled job writes to a copy of a managed volume any longer. */
  constructor(host: StackHost, context: AgentContext, volumeJobsEnded: () => Promise<unknown>) {
    this.#host = host;
    this.#context = context;
    this.#volumeJobsEnded = volumeJobsEnded;
  }

  taskAdopted(taskId: string): void {
    this.#adoptedIds.add(taskId);
  }

  firstAssignments({ stackOrders = [] }: FirstAssignments): void {
    this.#assign(stackOrders);
    for (const job of this.#jobs.values()) this.#report(job);
  }

  receive(message: FeatureToAgent): void {
    if (message.kind === "stack-orders") this.#assign(message.orders);
  }

  /**
   * A new stack of the same name waits until the leader has withdrawn the order. It therefore never
   * uses the old data, and an order that is repeated never meets the new data.
   */
  async checkTask({ id, serviceLabels }: AssignedTask): Promise<void> {
    const stack = getStack(serviceLabels);
    const isHeld = [...this.#jobs.values()].some(
      ({ order }) => order.stack === stack && order.deletion !== null,
    );
    if (!isHeld || this.#adoptedIds.has(id)) return;
    throw failure("unavailable", `waiting for the node to delete the earlier stack ${stack}`);
  }

  async stop(): Promise<void> {
    for (const { abort } of this.#jobs.values()) abort.abort();
    await Promise.all(this.#running);
  }

  #assign(orders: readonly StackOrder[]): void {
    const ids = new Set(orders.map(({ lifetimeId }) => lifetimeId));
    for (const [id, { order, abort }] of this.#jobs) {
      if (ids.has(id)) continue;
      abort.abort();
      this.#jobs.delete(id);
      this.#context.retryTasks(({ serviceLabels }) => getStack(serviceLabels) === order.stack);
    }
    for (const order of orders) {
      if (this.#jobs.has(order.lifetimeId)) continue;
      const job: Job = { order, abort: new AbortController(), outcomes: null };
      this.#jobs.set(order.lifetimeId, job);
      const running = this.#run(job).finally(() => this.#running.delete(running));
      this.#running.add(running);
    }
  }

  async #run(job: Job): Promise<void> {
    const { order, abort } = job;
    const { clock, log } = this.#context;
    const deadline = after(monotonic(clock).now(), stopWaitMsMax);
    const outcomes = new Map<string, Outcome>();
    for (let attempt = 1; attempt <= attemptsMax && !abort.signal.aborted; attempt++) {
      if (attempt > 1) await pause(clock, attemptPauseMs, abort.signal);
      try {
        const result = await this.#attempt(job, deadline);
        outcomes.delete("error");
        for (const one of result.outcomes) outcomes.set(`${one.kind} ${one.name}`, one);
        if (!result.hasFailed) break;
      } catch (error) {
        const reason = `cleaning up failed: ${errorMessage(error)}`;
        outcomes.set("error", { kind: "volume", name: `${order.stack}_*`, reason });
      }
    }
    if (abort.signal.aborted) return;
    job.outcomes = [...outcomes.values()];
    if (outcomes.size > 0) {
      log.info({ stack: order.stack, outcomes: job.outcomes }, "cleaned up after a removed stack");
    }
    this.#report(job);
  }

  async #attempt({ order, abort: { signal } }: Job, deadline: number) {
    const clock = monotonic(this.#context.clock);
    if (order.deletion === null) {
      await this.#host.release(order.lifetimeId);
      return { outcomes: [], hasFailed: false };
    }
    const waits = () => !signal.aborted && clock.now() < deadline;
    while (waits() && (await this.#host.hasTaskContainers(order.stack))) {
      await pause(clock, retryMs, signal);
    }
    await this.#volumeJobsEnded();
    return await this.#host.delete(order, signal);
  }

  #report({ order: { lifetimeId }, outcomes }: Job): void {
    if (outcomes === null) return;
    // The leader stores no more, and what was kept matters most.
    const sorted = outcomes.toSorted((a, b) => Number(!!b.reason) - Number(!!a.reason));
    this.#context.send({
      kind: "stack-report",
      lifetimeId,
      outcomes: sorted.slice(0, outcomesMax),
    });
  }
}

function pause(clock: Clock, durationMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    const finish = () => {
      cancel();
      signal.removeEventListener("abort", finish);
      resolve();
    };
    const cancel = clock.wakeAt(after(clock.now(), durationMs), finish);
    signal.addEventListener("abort", finish);
  });
}
