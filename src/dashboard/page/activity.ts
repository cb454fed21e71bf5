/** The responses for task usage and events, which the manager collects from the nodes. */
import type { TaskUsageJson } from "../../model/task-usage.ts";

/** A node whose data is missing from a response. */
export interface MissingNode {
  readonly name: string;
  readonly reason: string;
}

export interface UsageResponse {
  /** The manager's time, at which the charts end. */
  readonly now: number;
  readonly tasks: readonly (TaskUsageJson & {
    readonly name: string;
    readonly node: string;
    readonly state: string;
    /** The task's memory limit, or 0 if it has none. */
    readonly memoryLimitBytes: number;
  })[];
  /** The number of tasks that exceed the limit of one response. */
  readonly omittedTasks: number;
  readonly missingNodes: readonly MissingNode[];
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
