/** The simulated conditions of one machine. They outlast a restart of its daemon. */
import type { ConditionEffect, NodeCondition } from "../src/model/node.ts";
import type { ConditionSource } from "../src/worker/condition-source.ts";
import type { Process } from "./world.ts";

export class SimConditions {
  #conditions: readonly NodeCondition[] = [];
  #notify: () => void = () => {};
  /** The leader's last measurement of this machine's clock. */
  clockOffsetMs = 0;
  /** Called when the agent asks for a measurement, because a task has failed to start. */
  onExamine: (didNotFit: boolean) => void = () => {};

  set(effect: ConditionEffect | null): void {
    if (effect === (this.#conditions[0]?.effect ?? null)) return;
    this.replace(effect === null ? [] : [{ kind: "disk-full", effect, message: "simulated" }]);
  }

  replace(conditions: readonly NodeCondition[]): void {
    if (conditions === this.#conditions) return;
    this.#conditions = conditions;
    this.#notify();
  }

  open(process: Process): ConditionSource {
    return {
      current: () => this.#conditions,
      examine: async (didNotFit) => this.onExamine(didNotFit),
      setClockOffset: (offsetMs) => {
        this.clockOffsetMs = offsetMs;
      },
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
