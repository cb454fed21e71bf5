/** Joins HTTP routes to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { createAddressHolderController } from "./address-holder.ts";
import {
  checkHttpNetwork,
  checkNetworkRemoval,
  checkRouteLabels,
  checkSecretRenewal,
  checkServiceRoutes,
  listSecretUsers,
} from "./checks.ts";
import { withHttpErrors } from "./error-verdict.ts";
import { HttpErrorWatch } from "./error-watch.ts";
import { checkAuthService } from "./forward-auth.ts";
import { httpHostController } from "./hosts.ts";
import { withLoginProblem } from "./login.ts";
import { httpProxyController } from "./proxy-tasks.ts";
import { HttpSessions } from "./sessions.ts";
import { warnAboutRoutes } from "./spec-warnings.ts";
import { HttpTraffic } from "./traffic-reports.ts";
import { listHttpWarnings } from "./warnings.ts";

export const httpFeature: ControlFeature = {
  name: "http",
  controllers: {
    beforeAllocation: (clock) => [
      httpHostController,
      httpProxyController,
      createAddressHolderController(clock),
    ],
  },
  sessionParts: [HttpSessions, HttpTraffic, HttpErrorWatch],
  admission: {
    checkService(view, spec, current) {
      checkRouteLabels(spec, current);
      checkServiceRoutes(view, spec, current);
    },
    checkRollback: checkServiceRoutes,
    checkDeployedService: checkAuthService,
    checkNetwork: checkHttpNetwork,
    checkNetworkRemoval,
    checkSecretRenewal,
    listSecretUsers,
  },
  verdicts: {
    warnAboutSwarm: listHttpWarnings,
    warnAboutSpec: warnAboutRoutes,
    refineVerdict: (verdict, context) =>
      withLoginProblem(withHttpErrors(verdict, context), context),
  },
};
