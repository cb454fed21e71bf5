/**
 * The roles controller keeps a node's role equal to its spec. It assigns a Raft ID to a promoted
 * node, and deletes a demoted node's manager record once Raft has removed it.
 */

import { type Node, withoutManager } from "../model/node.ts";
import type { PeerId } from "../raft/types.ts";
import { updateRow } from "../store/actions.ts";
import { type Controller, type Decision, noChange } from "./common/controller.ts";

/**
 * Creates the roles controller. `members` returns the peers in the locally applied Raft membership.
 */
export function createRolesController(members: () => ReadonlySet<PeerId>): Controller {
  return {
    name: "roles",
    *keysForChange(change) {
      if (change.table === "nodes" && change.after !== null) yield change.after.id;
    },
    *keysAtStart(view) {
      for (const node of view.table("nodes").all()) yield node.id;
    },
    reconcile(key, view, now, random): Decision {
      const node = view.table("nodes").get(key);
      if (node === undefined) return noChange;
      // The role can differ from the spec, because earlier releases stored the role of the
      // certificate that opened the node's session.
      if (node.role !== node.spec.role) return updateNodeDecision(node, { role: node.spec.role });
      if (node.spec.role === "manager" && node.manager === null && node.clusterAddress !== "") {
        return updateNodeDecision(node, {
          manager: { raftId: random.id(), address: node.clusterAddress },
        });
      }
      if (node.spec.role === "worker" && node.manager !== null) {
        if (!members().has(node.manager.raftId))
          return updateNodeDecision(node, withoutManager(node));
        return { groups: [], requeueAt: (now + requeueMs) as typeof now };
      }
      if (
        node.manager !== null &&
        node.clusterAddress !== "" &&
        node.manager.address !== node.clusterAddress
      ) {
        return updateNodeDecision(node, {
          manager: { ...node.manager, address: node.clusterAddress },
        });
      }
      return noChange;
    },
  };
}

/** The interval between checks of whether Raft has removed a demoted manager. */
const requeueMs = 200;

function updateNodeDecision(node: Node, changed: Partial<Omit<Node, "id" | "meta">>): Decision {
  return { groups: [[updateRow("nodes", node, changed)]], requeueAt: null };
}
