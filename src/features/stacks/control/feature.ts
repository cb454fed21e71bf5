/** Joins atomic deployments, and the advice on failed ones, to the control plane. */

import type { ControlFeature } from "../../../manager/hooks.ts";
import { rolloutController } from "./atomic/controller.ts";
import { withStackAdvice } from "./left-behind.ts";

export const stacksFeature: ControlFeature = {
  name: "stacks",
  controllers: { onLeaderOnly: () => [rolloutController] },
  verdicts: { refineVerdict: withStackAdvice },
};
