/** The list of controllers. The leader and every rehearsal run it. */

import type { Clock } from "../lib/clock.ts";
import type { PeerId } from "../raft/types.ts";
import type { View } from "../store/types.ts";
import { allocatorController } from "./allocator/allocator.ts";
import { networkRemovalController } from "./allocator/network-removal.ts";
import { nodeAddressController } from "./allocator/node-addresses.ts";
import { rootRotationController } from "./ca/root-rotation.ts";
import type { Controller } from "./common/controller.ts";
import { hooksOf } from "./hooks.ts";
import { networkMtuController } from "./network-mtu.ts";
import { networkSecretsController } from "./network-secrets.ts";
import { orchestratorControllers } from "./orchestrator/controllers.ts";
import { placementController } from "./placement/placement.ts";
import { rebalanceController } from "./placement/rebalance.ts";
import { createRolesController } from "./roles.ts";
import { createSilenceController } from "./silence-controller.ts";

/** Returns the controllers in the order in which each pass runs them. */
export function createControllers(
  view: Pick<View, "features">,
  clock: Clock,
  raftMembers: () => ReadonlySet<PeerId>,
): readonly Controller[] {
  const hooks = hooksOf(view, "controllers");
  return [
    createSilenceController(clock),
    ...hooks.flatMap((feature) => feature.beforeOrchestration?.(clock) ?? []),
    ...orchestratorControllers,
    ...hooks.flatMap((feature) => feature.beforeAllocation?.(clock) ?? []),
    allocatorController,
    nodeAddressController,
    networkRemovalController,
    ...hooks.flatMap((feature) => feature.beforePlacement?.(clock) ?? []),
    placementController,
    rebalanceController,
    createRolesController(raftMembers),
    rootRotationController,
    networkSecretsController,
    networkMtuController,
  ];
}
