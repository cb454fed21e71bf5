/**
 * Upgrades assignments from managers of earlier releases, by adding empty values for the fields
 * that they lack.
 */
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
  return { ...message, put: completeSet(put), remove: { ...addedFieldDefaults, ...remove } };
}

/**
 * Adds the missing fields to an endpoint from an earlier release. They stay empty until a current
 * manager sends them.
 */
export function completePeer(peer: NetworkPeer): NetworkPeer {
  return withDefaults({ serviceId: "", hostname: "" }, peer);
}

const addedFieldDefaults = { endpoints: [], secrets: [], configs: [] } as const;

function completeSet(set: AssignmentSet): AssignmentSet {
  return {
    ...addedFieldDefaults,
    ...set,
    tasks: set.tasks.map(completeTask),
    networks: set.networks.map(completeNetwork),
    peers: set.peers.map(completePeer),
  };
}
