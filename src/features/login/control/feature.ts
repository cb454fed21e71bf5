/** Joins logins with OpenID Connect to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { checkSecretRemoval, checkSecretRenewal } from "./issuers.ts";
import { createLoginCleaner } from "./logins.ts";

export const loginFeature: ControlFeature = {
  name: "login",
  controllers: { onLeaderOnly: ({ clock }) => [createLoginCleaner(clock)] },
  admission: { checkSecretRemoval, checkSecretRenewal },
};
