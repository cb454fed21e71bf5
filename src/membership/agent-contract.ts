/** The contract between the swarm side of a node and its worker side. */
import type { Timeouts } from "../lib/timeouts.ts";
import type { NodeDescription } from "../model/node.ts";
import type { Channel } from "../wire/channel.ts";
import type { ToAgent, ToManager } from "../wire/session.ts";
import type { Agent } from "../worker/agent.ts";

/** The worker side as the swarm side uses it. */
export interface AgentHandle {
  /** Takes up what ran before, then looks for a manager. */
  start(): Promise<void>;
  /** Resolves once the cluster has on record that this node is ready. */
  readonly connected: Promise<void>;
  /** Why no manager can be reached; null while one can. */
  problem(): string | null;
  /** Tells the managers what this node is now. */
  describe(): void;
  /** Tells the leader that this daemon stops, so that its tasks stay in service. */
  announceStop(): Promise<void>;
  /** Hands the tasks over and stops them when the host shuts down. */
  readonly hostShutdown: Agent["hostShutdown"];
  /** The process ends; containers go on. */
  stop(): Promise<void>;
  /** The node leaves the swarm: its tasks are ended and removed first. */
  leave(): Promise<void>;
}
export interface AgentOptions {
  readonly nodeId: string;
  /** `host:port` where others reach this node, as it is now. */
  readonly clusterAddress: () => string;
  /** Also checks this node's addresses. `peers` are the data path addresses of the other nodes. */
  readonly describe: (peers: readonly string[]) => Promise<NodeDescription>;
  readonly databaseDirectory: string;
  /** Where managers may be, best first. */
  readonly managers: readonly string[];
  readonly connect: (
    address: string,
    timeoutFactor: number,
  ) => Promise<Channel<ToManager, ToAgent>>;
  readonly timeouts: Timeouts;
  readonly onMembership: (message: Extract<ToAgent, { kind: "membership" }>) => void;
  /** The cluster does not know this node any more, or has another machine in its place. */
  readonly onRefused: (reason: "removed" | "duplicate") => void;
  /** The cluster has on record that this node is ready. */
  readonly onRegistered: () => void;
}
