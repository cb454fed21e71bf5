/** Tells the alerts which absences of nodes are planned, and which maintenance has failed. */
import { command, type Message, say } from "../../../lib/advice.ts";
import type { View } from "../../../store/types.ts";
import { adviseOnReboot, adviseOnUpgrade } from "../model/advice.ts";
import { findUpgrade, getRebootState } from "./lookup.ts";

export interface MaintenanceFailure {
  readonly nodeId: string;
  readonly summary: string;
  readonly cause: string;
  readonly advice: Message;
}

/**
 * Returns true while the node is being upgraded or rebooted. The leader records a missed deadline
 * as a failure, which ends the maintenance.
 */
export function isUnderMaintenance(view: View, nodeId: string): boolean {
  const { current } = getRebootState(view);
  if (current?.nodeId === nodeId && current.failure === null) return true;
  const upgrade = findUpgrade(view)?.record;
  return upgrade?.node?.id === nodeId && !upgrade.node.isDone && upgrade.failure === null;
}

/** Returns at most one failure for each node. */
export function findMaintenanceFailures(view: View): readonly MaintenanceFailure[] {
  const { current, pending } = getRebootState(view);
  const failures = new Map<string, MaintenanceFailure>();
  for (const { nodeId, obstacle, isOverdue } of pending) {
    const hostname = view.table("nodes").get(nodeId)?.description?.hostname;
    if (!isOverdue || hostname === undefined) continue;
    failures.set(nodeId, {
      nodeId,
      summary: `Node ${hostname} has required a reboot for more than two weeks`,
      cause: obstacle ?? "the reboot window ended before its turn",
      advice: say`Remove the cause, or accept it and run ${command("node reboot", hostname, { flags: ["--force"] })}.`,
    });
  }
  if (current?.failure != null) {
    failures.set(current.nodeId, {
      nodeId: current.nodeId,
      summary: `The reboot of node ${current.hostname} has failed`,
      cause: current.failure,
      advice: adviseOnReboot(current.hostname),
    });
  }
  const upgrade = findUpgrade(view)?.record;
  if (upgrade?.node != null && upgrade.failure !== null) {
    failures.set(upgrade.node.id, {
      nodeId: upgrade.node.id,
      summary: `The upgrade to ${upgrade.version} has stopped at node ${upgrade.node.hostname}`,
      cause: upgrade.failure,
      advice: adviseOnUpgrade(upgrade.node.hostname),
    });
  }
  return [...failures.values()];
}
