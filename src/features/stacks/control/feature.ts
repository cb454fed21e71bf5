/** Joins atomic deployments to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { rolloutController } from "./atomic/controller.ts";

export const stacksFeature: ControlFeature = {
  name: "stacks",
  controllers: { onLeaderOnly: () => [rolloutController] },
};
