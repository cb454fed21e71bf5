/** The response for events, which the manager collects from the nodes. */

/** A node whose data is missing from a response. */
export interface MissingNode {
  readonly name: string;
  readonly reason: string;
}

export interface EventRow {
  readonly key: string;
  readonly time: number;
  /** The node on which the event happened. It is empty for a change to the swarm's objects. */
  readonly node: string;
  readonly type: string;
  readonly action: string;
  readonly actorId: string;
  readonly attributes: Readonly<Record<string, string>>;
  /** Set if the event stands for several containers of one slot that ended in the same way. */
  readonly repeats?: { readonly count: number; readonly since: number };
}

export interface EventsResponse {
  /** The events, newest first. */
  readonly events: readonly EventRow[];
  readonly missingNodes: readonly MissingNode[];
}

export function describeMissingNodes(nodes: readonly MissingNode[]): readonly string[] {
  return nodes.map(({ name, reason }) => `The data of node ${name} is missing: ${reason}`);
}
