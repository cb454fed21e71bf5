/** The simulated conditions of one machine. They outlast a restart of its daemon. */
import type { ConditionEffect, NodeCondition } from "../src/model/node.ts";
import type { ConditionSource } from "../src/worker/condition-source.ts";
import type { Process } from "./world.ts";

export class SimConditions {
  #conditions: readonly NodeCondition[] = [];
  #notify: () => void = () => {};

  set(effect: ConditionEffect | null): void {
    if (effect === (this.#conditions[0]?.effect ?? null)) return;
    this.#conditions = effect === null ? [] : [{ kind: "disk-full", effect, message: "simulated" }];
    this.#notify();
  }

  open(process: Process): ConditionSource {
    return {
      current: () => this.#conditions,
      examine: async () => {},
      setClockOffset: () => {},
      onChange: (listener) => {
        let isRegistered = true;
        this.#notify = () => {
          if (isRegistered && process.alive) listener();
        };
        return () => {
          isRegistered = false;
        };
      },
    };
  }
}
