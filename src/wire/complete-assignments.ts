/** Assignments of managers of earlier releases lack parts that came later: here they get them, empty. */
import { withDefaults } from "../lib/with-defaults.ts";
import { completeNetwork, completeTask } from "../model/complete.ts";
import type { AssignmentSet, NetworkPeer, ToAgent } from "./session.ts";

type AssignAll = Extract<ToAgent, { readonly kind: "assign-all" }>;
type AssignDiff = Extract<ToAgent, { readonly kind: "assign-diff" }>;

export function completeAssignAll(message: AssignAll): AssignAll {
  return { ...message, set: completeSet(message.set) };
}

export function completeAssignDiff(message: AssignDiff): AssignDiff {
  const { put, remove } = message;
  return { ...message, put: completeSet(put), remove: { ...noLaterParts, ...remove } };
}

/** An endpoint of any release. The first manager of this one that answers tells its service and host. */
export function completePeer(peer: NetworkPeer): NetworkPeer {
  return withDefaults({ serviceId: "", hostname: "" }, peer);
}

const noLaterParts = { endpoints: [], secrets: [], configs: [] } as const;

function completeSet(set: AssignmentSet): AssignmentSet {
  return {
    ...noLaterParts,
    ...set,
    tasks: set.tasks.map(completeTask),
    networks: set.networks.map(completeNetwork),
    peers: set.peers.map(completePeer),
  };
}
