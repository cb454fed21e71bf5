/** The JSON responses of the API's routes that list and remove stacks. */

export interface StackJson {
  readonly Name: string;
  readonly Services: number;
  /** The end date in RFC 3339 format, or null for a permanent stack. */
  readonly ExpiresAt: string | null;
}

export interface StackRemovalJson {
  readonly Removed: readonly RemovedObjectJson[];
  readonly Kept: readonly (RemovedObjectJson & { readonly Reason: string })[];
  /** The number of objects that did not fit into the lists. */
  readonly Omitted: number;
  /** The hostnames of the nodes that are down. They delete their part when they return. */
  readonly AbsentNodes: readonly string[];
  /** False if the leader or a node that is ready was still at work when the response was sent. */
  readonly IsFinished: boolean;
}

export interface RemovedObjectJson {
  readonly Kind: string;
  readonly Name: string;
  /** The hostname of the node, or "" for an object of the swarm. */
  readonly Node: string;
}
