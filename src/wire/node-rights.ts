/** Messages in which managers inform other nodes of the rights that a node's certificate grants. */

/** The maximum number of removed nodes in a summary. Nodes query a manager for older removals. */
export const lastRemovedMax = 32;

/**
 * A summary that is included in every membership message. Its size does not grow with the number of
 * workers or removals.
 */
export interface RightsSummary {
  readonly managerIds: readonly string[];
  /** The total number of nodes that have ever been removed. */
  readonly removedCount: number;
  /** The IDs of the most recently removed nodes, up to `lastRemovedMax`. */
  readonly lastRemoved: readonly string[];
}

/** `none` means that the node was removed or is unknown to the swarm. */
export type NodeRights = "manager" | "worker" | "none";

export interface NodeRightsReply {
  readonly rights: NodeRights;
}
