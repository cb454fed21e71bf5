/** The list of controllers. The leader and every rehearsal run it. */

import { createAddressHolderController } from "../features/http/control/address-holder.ts";
import { httpHostController } from "../features/http/control/hosts.ts";
import { backupController } from "../features/volumes/control/backups/controller.ts";
import { volumeController } from "../features/volumes/control/controller.ts";
import { volumeDeclarationController } from "../features/volumes/control/declare.ts";
import { createFallbackController } from "../features/volumes/control/fallback.ts";
import { nodeListController } from "../features/volumes/control/node-lists.ts";
import type { Clock } from "../lib/clock.ts";
import type { PeerId } from "../raft/types.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { httpProxyController } from "./allocator/http-proxies.ts";
import { networkRemovalController } from "./allocator/network-removal.ts";
import { nodeAddressController } from "./allocator/node-addresses.ts";
import { rootRotationController } from "./ca/root-rotation.ts";
import type { Controller } from "./common/controller.ts";
import { networkMtuController } from "./network-mtu.ts";
import { networkSecretsController } from "./network-secrets.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { rebalanceController } from "./placement/rebalance.ts";
import { createRolesController } from "./roles.ts";
import { createSilenceController } from "./silence-controller.ts";

/** Returns the controllers in the order in which each pass runs them. */
export function createControllers(
  clock: Clock,
  raftMembers: () => ReadonlySet<PeerId>,
): readonly Controller[] {
  return [
    createSilenceController(clock),
    ...orchestratorControllers,
    httpHostController,
    httpProxyController,
    createAddressHolderController(clock),
    allocatorController,
    nodeAddressController,
    networkRemovalController,
    volumeDeclarationController,
    volumeController,
    createFallbackController(clock),
    nodeListController,
    backupController,
    placementController,
    rebalanceController,
    createRolesController(raftMembers),
    rootRotationController,
    networkSecretsController,
    networkMtuController,
  ];
}
