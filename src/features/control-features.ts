/** The features that join the control plane (manager/hooks.ts). Their hooks run in this order. */

import type { ControlFeature } from "../manager/hooks.ts";
import { accessFeature } from "./access/control/feature.ts";
import { alertsFeature } from "./alerts/control/feature.ts";
import { distanceFeature } from "./distance/control/feature.ts";
import { expiryFeature } from "./expiry/control/feature.ts";
import { followedTagsFeature } from "./followed-tags/control/feature.ts";
import { httpFeature } from "./http/control/feature.ts";
import { imageCopiesFeature } from "./image-copies/control/feature.ts";
import { loginFeature } from "./login/control/feature.ts";
import { logsFeature } from "./logs/control/feature.ts";
import { maintenanceFeature } from "./maintenance/control/feature.ts";
import { meshFeature } from "./mesh/control/feature.ts";
import { policyFeature } from "./policy/control/feature.ts";
import { scalingFeature } from "./scaling/control/feature.ts";
import { sleepFeature } from "./sleep/control/feature.ts";
import { stacksFeature } from "./stacks/control/feature.ts";
import { swarmBackupsFeature } from "./swarm-backups/control/feature.ts";
import { volumesFeature } from "./volumes/control/feature.ts";

export const controlFeatures: readonly ControlFeature[] = [
  accessFeature,
  loginFeature,
  swarmBackupsFeature,
  volumesFeature,
  policyFeature,
  distanceFeature,
  httpFeature,
  logsFeature,
  meshFeature,
  scalingFeature,
  sleepFeature,
  maintenanceFeature,
  stacksFeature,
  expiryFeature,
  followedTagsFeature,
  imageCopiesFeature,
  alertsFeature,
];
