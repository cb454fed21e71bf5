/** Joins the expiry and the removal of stacks to the control plane. */

import type { ControlFeature } from "../../../manager/hooks.ts";
import { createLifetimeController, doubtLifetimes } from "./controller.ts";
import { warnAboutRemovals } from "./leftovers.ts";
import { LifetimeSessions } from "./sessions.ts";

export const expiryFeature: ControlFeature = {
  name: "expiry",
  controllers: {
    onLeaderOnly: ({ clock }) => [createLifetimeController(clock)],
    afterRecovery: doubtLifetimes,
  },
  sessionParts: [LifetimeSessions],
  verdicts: { warnAboutSwarm: warnAboutRemovals },
};
