/** Joins reboots and upgrades to the control plane. */
import type { ControlFeature } from "../../../manager/hooks.ts";
import { abandonedUpgradeController } from "./abandoned-upgrade.ts";
import { createRebootController } from "./controller.ts";
import { RebootOrders } from "./orders.ts";
import { createSwarmProbes } from "./swarm-probes.ts";

export const maintenanceFeature: ControlFeature = {
  name: "maintenance",
  controllers: {
    onLeaderOnly: ({ raft, clock, random }) => [
      createRebootController(createSwarmProbes(raft, clock, random), clock),
      abandonedUpgradeController,
    ],
  },
  sessionParts: [RebootOrders],
};
