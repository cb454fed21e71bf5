/** Joins the receivers of alerts to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkReceiverSecret, listDeliveryFailures } from "./receivers.ts";

export const alertsFeature: ControlFeature = {
  name: "alerts",
  admission: { checkSecretRemoval: checkReceiverSecret },
  verdicts: {
    warnAboutSwarm: (view) => listDeliveryFailures(view).map((text) => `WARNING: ${text}`),
  },
};
