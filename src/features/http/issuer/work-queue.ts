/** Plans the hosts that have changed, and runs their work with limited concurrency. */
import { AssertionError } from "../../../lib/assert.ts";
import { monotonic, sleep } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { nextTurn, TimeSlices } from "../../../lib/time-slices.ts";
import { createTimerQueue, type TimerQueue } from "../../../manager/timer-queue.ts";
import type { IssuerContext, Plan, Work } from "./context.ts";
import { writeRetryMs } from "./limits.ts";

interface LaneState {
  readonly size: number;
  running: number;
  /** The waiting hosts, by rank. */
  readonly ranks: Set<string>[];
}

export class WorkQueue {
  readonly #context: IssuerContext;
  readonly #plan: (id: string) => Plan;
  readonly #changed = new Set<string>();
  readonly #running = new Set<string>();
  readonly #lanes = new Map<string, LaneState>();
  /** The set in which each waiting host is. */
  readonly #places = new Map<string, Set<string>>();
  readonly #timers: TimerQueue<string>;
  #isDispatching = false;

  constructor(context: IssuerContext, plan: (id: string) => Plan) {
    this.#context = context;
    this.#plan = plan;
    this.#timers = createTimerQueue(context.clock, (id) => this.add(id));
    context.signal.addEventListener("abort", () => this.#timers.clear());
  }

  add(id: string): void {
    this.#changed.add(id);
    if (!this.#isDispatching) void this.#dispatch();
  }

  /** Plans every changed host before it starts any work, so that the ranks decide the order. */
  async #dispatch(): Promise<void> {
    this.#isDispatching = true;
    await nextTurn();
    const slices = new TimeSlices();
    while (!this.#context.signal.aborted) {
      const [id] = this.#changed;
      if (id !== undefined) this.#enqueue(id);
      else if (!this.#startNext()) break;
      if (slices.isExpired()) await slices.next();
    }
    this.#isDispatching = false;
  }

  #enqueue(id: string): void {
    this.#changed.delete(id);
    if (this.#running.has(id)) return;
    const plan = this.#plan(id);
    this.#timers.set(id, plan.until ?? null);
    const place = "run" in plan ? this.#getPlace(plan) : undefined;
    if (place !== this.#places.get(id)) this.#leavePlace(id);
    if (place !== undefined) this.#places.set(id, place.add(id));
  }

  #getPlace({ lane: { name, size }, rank }: Work): Set<string> {
    const lane = this.#lanes.get(name) ?? { size, running: 0, ranks: [] };
    this.#lanes.set(name, lane);
    lane.ranks[rank] ??= new Set();
    return lane.ranks[rank];
  }

  #leavePlace(id: string): void {
    this.#places.get(id)?.delete(id);
    this.#places.delete(id);
  }

  #startNext(): boolean {
    for (const [name, lane] of this.#lanes) {
      const [id] = lane.ranks.find((ids) => ids?.size > 0) ?? [];
      if (id === undefined && lane.running === 0) this.#lanes.delete(name);
      if (id === undefined || lane.running >= lane.size) continue;
      this.#leavePlace(id);
      const plan = this.#plan(id);
      if (!("run" in plan) || plan.lane.name !== name) this.#changed.add(id);
      else void this.#run(id, lane, plan);
      return true;
    }
    return false;
  }

  async #run(id: string, lane: LaneState, work: Work): Promise<void> {
    const { clock, log, signal } = this.#context;
    lane.running += 1;
    this.#running.add(id);
    try {
      await work.run();
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      if (signal.aborted) return;
      log.warn({ error: errorMessage(error) }, "updating a certificate failed; trying again");
      await sleep(monotonic(clock), writeRetryMs);
    }
    lane.running -= 1;
    this.#running.delete(id);
    this.add(id);
  }
}
