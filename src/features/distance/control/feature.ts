/** Joins the warnings about zones and distant managers to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { balanceWarnings, distantManagerWarnings } from "./warnings.ts";

export const distanceFeature: ControlFeature = {
  name: "distance",
  verdicts: { warnAboutSwarm: distantManagerWarnings, warnAboutSpec: balanceWarnings },
};
