/** Receives the load that the nodes report. */
import type { Clock } from "../../lib/clock.ts";
import { ScaleSamples } from "../../scaling/control/samples.ts";
import type { Change, Store } from "../../store/types.ts";
import type { ScalingToManager } from "../../wire/scaling.ts";

export interface ScaleSessionsOptions {
  readonly store: Store;
  /** The monotonic clock. */
  readonly clock: Clock;
}

export class ScaleSessions {
  readonly samples: ScaleSamples = new ScaleSamples();
  readonly #options: ScaleSessionsOptions;

  constructor(options: ScaleSessionsOptions) {
    this.#options = options;
  }

  receive(nodeId: string, message: ScalingToManager): void {
    const { store, clock } = this.#options;
    if (message.kind !== "scale-report") return;
    this.samples.receive(nodeId, message, store.view(), clock.now());
  }

  observe({ table, before, after }: Change): void {
    if (before === null || after !== null) return;
    if (table === "nodes") this.samples.forgetNode(before.id);
    if (table === "services") this.samples.forgetService(before.id);
  }
}
