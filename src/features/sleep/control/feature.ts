/** Joins sleep and wake to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { sleepingDependencyController } from "./dependencies.ts";
import { SleepSessions } from "./sessions.ts";

export const sleepFeature: ControlFeature = {
  name: "sleep",
  controllers: { beforeOrchestration: () => [sleepingDependencyController] },
  sessionParts: [SleepSessions],
};
