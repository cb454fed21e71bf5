/** Joins network policy to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkNetworkPolicy, checkServicePolicy } from "./checks.ts";
import { withPolicy } from "./refused-clients.ts";
import { PolicyHolds, withCurrentPolicy } from "./tasks.ts";

export const policyFeature: ControlFeature = {
  name: "policy",
  sessionParts: [PolicyHolds],
  admission: {
    checkService: checkServicePolicy,
    checkRollback: checkServicePolicy,
    checkNetwork: checkNetworkPolicy,
  },
  placement: { adjustTask: withCurrentPolicy },
  verdicts: { refineVerdict: withPolicy },
};
