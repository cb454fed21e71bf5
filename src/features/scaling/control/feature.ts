/** Joins autoscaling to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { ScaleSessions } from "./sessions.ts";

export const scalingFeature: ControlFeature = {
  name: "scaling",
  sessionParts: [ScaleSessions],
};
