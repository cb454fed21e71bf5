/**
 * Applies the holds of sleeping services in each pass of the networks. A hold begins before the pass
 * removes a service's backends, and ends after it has installed them.
 */

import { closingHoldMsMax } from "../../features/sleep/model/limits.ts";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import type { NativeHold } from "../../wire/sleep.ts";
import { planHolds, type SleepPlanInput } from "../plan/holds.ts";

export interface HoldReconcilerOptions {
  readonly native: NativeCore;
  readonly clock: Clock;
  readonly log: Log;
}

export class HoldReconciler {
  readonly #options: HoldReconcilerOptions;
  readonly #requestPass: () => void;
  /** The holds that the core has, as JSON. Null if they are unknown. */
  #applied: ReadonlySet<string> | null = new Set();
  /** The attempts to sleep that this node knows of, by ID. */
  readonly #attempts = new Map<string, { isOverdue: boolean; readonly cancel: () => void }>();
  #problem: string | null = null;

  constructor(options: HoldReconcilerOptions, requestPass: () => void) {
    this.#options = options;
    this.#requestPass = requestPass;
  }

  /** The reason why the last pass could not apply the holds, or null. */
  get problem(): string | null {
    return this.#problem;
  }

  get warnings(): readonly string[] {
    const prefix = "WARNING: the clients of this node cannot wake sleeping services";
    return this.#problem === null ? [] : [`${prefix}: ${this.#problem}`];
  }

  /** Makes the next pass apply all holds again. `hasHolds` is true if the kernel may have some. */
  invalidate(hasHolds: boolean): void {
    this.#applied = hasHolds ? null : new Set();
  }

  /** Runs `change` between the start of new holds and the end of old ones. It creates `sandboxes`. */
  async around<T>(
    input: SleepPlanInput,
    sandboxes: ReadonlyMap<string, unknown>,
    change: () => Promise<T>,
  ): Promise<T> {
    this.#trackAttempts(input);
    const isOverdue = (id: string) => this.#attempts.get(id)?.isOverdue === true;
    const holds = planHolds(input, isOverdue).filter(({ sandbox }) => sandboxes.has(sandbox));
    const keys = new Set(holds.map((hold) => JSON.stringify(hold)));
    const applied = this.#applied;
    const added = holds.filter((hold) => applied?.has(JSON.stringify(hold)) !== true);
    if (added.length === 0 && applied?.size === keys.size) return await change();
    this.#applied = null;
    if (added.length > 0) await this.#put(added, true);
    const result = await change();
    if (await this.#put(holds, false)) this.#applied = keys;
    return result;
  }

  stop(): void {
    for (const { cancel } of this.#attempts.values()) cancel();
    this.#attempts.clear();
  }

  /** Without a quorum, an attempt gets no outcome, and its tasks must serve again. */
  #trackAttempts({ endpoints }: SleepPlanInput): void {
    const ids = new Set(endpoints.flatMap(({ sleep }) => sleep?.attemptId ?? []));
    for (const [id, { cancel }] of this.#attempts) {
      if (ids.delete(id)) continue;
      cancel();
      this.#attempts.delete(id);
    }
    const clock = monotonic(this.#options.clock);
    for (const id of ids) {
      const cancel = clock.wakeAt(after(clock.now(), closingHoldMsMax), () => {
        this.#attempts.set(id, { isOverdue: true, cancel });
        this.#requestPass();
      });
      this.#attempts.set(id, { isOverdue: false, cancel });
    }
  }

  /** A failure does not stop the pass, because the other services do not depend on the holds. */
  async #put(holds: readonly NativeHold[], keepsOthers: boolean): Promise<boolean> {
    try {
      await this.#options.native.call("hold-put", { holds, keepsOthers });
      if (!keepsOthers) this.#problem = null;
      return true;
    } catch (cause) {
      const error = errorMessage(cause);
      if (error !== this.#problem) this.#options.log.warn({ error }, "holding connections failed");
      this.#problem = error;
      return false;
    }
  }
}
