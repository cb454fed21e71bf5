/** Updates node specs and removes nodes. */

import type { InstantMs } from "../../lib/clock.ts";
import { describedLevel } from "../../model/feature-level.ts";
import type { Node, NodeSpec } from "../../model/node.ts";
import { validateNodeSpec } from "../../model/validate.ts";
import type { RaftStatus } from "../../raft/types.ts";
import { checkRow, removeRow, updateRow } from "../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../store/types.ts";
import { listNodeFamilies, requireSharedFamily } from "../address-families.ts";
import { requireManagerCandidate } from "../common/feature-levels.ts";
import { lookUp, requireCluster } from "../common/lookup.ts";
import { hooksOf } from "../hooks.ts";
import { quorumWithout } from "../raft-membership.ts";
import { rpcError } from "./commit.ts";
import { awaitWriters, warnAboutOrdinaryVolumes, warnAboutTasks } from "./node-removal.ts";

/**
 * Returns the actions that update a node's spec. Throws if a demotion would leave no manager or no
 * quorum.
 */
export function updateNode(
  view: View,
  reference: string,
  version: number,
  spec: NodeSpec,
  raft: RaftStatus,
): { readonly node: Node; readonly group: ActionGroup } {
  const node = lookUp(view, "nodes", reference);
  validateNodeSpec(spec);
  // Status updates from the node also increase the row's version. Only a newer spec change makes
  // the user's version stale.
  if (version <= node.changedVersion || version > node.meta.version) {
    throw rpcError("out-of-sequence", "update out of sequence");
  }
  if (node.spec.role === "worker" && spec.role === "manager" && node.description !== null) {
    const { description } = node;
    requireManagerCandidate(view, describedLevel(description), `node ${description.hostname}`);
    requireSharedFamily(view, listNodeFamilies(node), `node ${description.hostname}`);
  }
  const checks: Action[] = [];
  if (node.spec.role === "manager" && spec.role === "worker") {
    const otherManager = [...view.table("nodes").all()].find(
      (candidate) => candidate.spec.role === "manager" && candidate.id !== node.id,
    );
    if (otherManager === undefined) {
      throw rpcError("failed-precondition", "attempting to demote the last manager of the swarm");
    }
    // Check the other manager's row, so that two concurrent demotions cannot each rely on the other
    // node.
    checks.push(checkRow("nodes", otherManager));
    if (node.manager !== null && !keepsQuorum(view, node.manager.raftId, raft)) {
      throw rpcError(
        "failed-precondition",
        "can't remove member from the raft: this would result in a loss of quorum",
      );
    }
  }
  const changedVersion = node.meta.version;
  return {
    node,
    group: [updateRow("nodes", node, { spec, role: spec.role, changedVersion }), ...checks],
  };
}

/**
 * Returns whether the reachable managers still form a quorum without the manager `leavingRaftId`.
 * The leader uses Raft's progress, and followers use the node states.
 */
function keepsQuorum(view: View, leavingRaftId: string, raft: RaftStatus): boolean {
  if (raft.role === "leader") return quorumWithout(raft, leavingRaftId);
  const remainingManagers = [...view.table("nodes").all()].filter(
    ({ manager }) => manager !== null && manager.raftId !== leavingRaftId,
  );
  return (
    remainingManagers.filter(({ state }) => state === "ready").length >=
    Math.floor(remainingManagers.length / 2) + 1
  );
}

/**
 * Returns the actions that remove a node and revoke its certificate. A ready node requires `force`,
 * and a manager must be demoted first.
 */
export function removeNode(
  view: View,
  reference: string,
  force: boolean,
  now: InstantMs,
): { readonly node: Node; readonly group: ActionGroup; readonly warnings: readonly string[] } {
  const node = lookUp(view, "nodes", reference);
  if (node.spec.role === "manager" || node.manager !== null) {
    throw rpcError(
      "failed-precondition",
      `node ${node.id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal`,
    );
  }
  const ofFeatures = hooksOf(view, "verdicts").flatMap(
    (hooks) => hooks.warnAboutNodeRemoval?.(node, view) ?? [],
  );
  const warnings = [
    ...ofFeatures,
    ...warnAboutTasks(node, view),
    ...warnAboutOrdinaryVolumes(node, view),
  ];
  if (!force && node.state === "ready") {
    const refusal = `node ${node.id} is not down and can't be removed`;
    throw rpcError("failed-precondition", [refusal, warnings.join(" ")].filter(Boolean).join(". "));
  }
  const cluster = requireCluster(view);
  const removedNodes = [...cluster.removedNodes, node.id];
  const group = [
    removeRow("nodes", node),
    updateRow("clusters", cluster, { removedNodes }),
    ...awaitWriters(node, view, now),
  ];
  return { node, group, warnings };
}
