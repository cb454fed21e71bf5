/** Joins deployments, and the advice on failed ones, to the control plane. */

import type { ControlFeature } from "../../../manager/hooks.ts";
import { deploymentController } from "./deployment/controller.ts";
import { createHostnamePass } from "./kept-state/placement.ts";
import { withStackAdvice } from "./left-behind.ts";

export const stacksFeature: ControlFeature = {
  name: "stacks",
  controllers: { onLeaderOnly: () => [deploymentController] },
  placement: {
    *openPass(view) {
      yield;
      return createHostnamePass(view);
    },
  },
  verdicts: { refineVerdict: withStackAdvice },
};
