/** Joins the receivers of alerts to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkReceiverSecret, checkReceiverUrl, listDeliveryFailures } from "./receivers.ts";

export const alertsFeature: ControlFeature = {
  name: "alerts",
  admission: { checkSecretRemoval: checkReceiverSecret, checkSecretRenewal: checkReceiverUrl },
  verdicts: {
    warnAboutSwarm: (view) => listDeliveryFailures(view).map((text) => `WARNING: ${text}`),
  },
};
