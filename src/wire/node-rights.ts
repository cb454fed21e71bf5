/** Messages in which managers tell other nodes the rights of a node's certificate. */

/** Removed nodes that a summary names. Nodes ask a manager about older removals. */
export const lastRemovedMax = 32;

/** Part of every membership message. Its size does not depend on how many nodes the swarm has or had. */
export interface RightsSummary {
  readonly managerIds: readonly string[];
  /** Number of nodes that were ever removed. */
  readonly removedCount: number;
  /** Ids of the most recently removed nodes, at most `lastRemovedMax`. */
  readonly lastRemoved: readonly string[];
}

/** `none`: the node was removed, or the swarm has no record of it. */
export type NodeRights = "manager" | "worker" | "none";

export interface NodeRightsReply {
  readonly rights: NodeRights;
}
