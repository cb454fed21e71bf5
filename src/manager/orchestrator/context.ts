/** The context that the orchestrators pass to each other while they reconcile a service. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Service } from "../../model/service.ts";
import type { Task } from "../../model/task.ts";
import type { View } from "../../store/types.ts";
import type { DecisionBuilder } from "../common/rows.ts";

/** The input and output of reconciling one service. */
export interface ReconcileContext {
  readonly service: Service;
  readonly view: View;
  readonly now: InstantMs;
  readonly random: Random;
  readonly builder: DecisionBuilder;
  /** True while the slots of canaries are reconciled. New tasks are then canaries. */
  readonly isCanary?: true;
  /** Returns whether a task differs from its service's current spec. */
  isDirty(task: Task): boolean;
}
