/** The interface between a node's swarm membership and its agent. */
import type { Socket } from "node:net";
import type { Timeouts } from "../lib/timeouts.ts";
import type { NodeDescription } from "../model/node.ts";
import type { Channel } from "../wire/channel.ts";
import type { ToAgent, ToManager } from "../wire/session.ts";
import type { Agent } from "../worker/agent.ts";

/** The operations that the membership code performs on the agent. */
export interface AgentHandle {
  /** Adopts the existing tasks and then connects to a manager. */
  start(): Promise<void>;
  /** Resolves once the cluster has recorded this node as ready. */
  readonly connected: Promise<void>;
  /** Returns the reason why no manager is reachable, or null if one is. */
  problem(): string | null;
  /** Sends this node's current description to the managers. */
  describe(): void;
  /** Records that the node was removed from the swarm, or is a member again. */
  setRemoved(isRemoved: boolean): void;
  /** Notifies the leader that this daemon is stopping, so that its tasks stay in service. */
  announceStop(): Promise<void>;
  /** Hands over and stops the tasks when the host shuts down. */
  readonly hostShutdown: Agent["hostShutdown"];
  /** Stops the agent when the daemon exits. Containers keep running. */
  stop(): Promise<void>;
  /** Stops and removes all tasks when the node leaves the swarm. */
  leave(): Promise<void>;
}
export interface AgentOptions {
  readonly nodeId: string;
  /** Returns the current `host:port` at which other nodes reach this one. */
  readonly clusterAddress: () => string;
  /**
   * Returns this node's description, and also rechecks its addresses. `peers` lists the data path
   * addresses of the other nodes.
   */
  readonly describe: (peers: readonly string[]) => Promise<NodeDescription>;
  readonly databaseDirectory: string;
  readonly meshFile: string;
  /** The node's cluster listener, which also takes connections that arrive at another address. */
  readonly listener: {
    readonly host: string;
    readonly port: number;
    accept(connection: Socket): void;
  };
  /** The known manager addresses, in order of preference. */
  readonly managers: readonly string[];
  readonly connect: (
    address: string,
    timeoutFactor: number,
  ) => Promise<Channel<ToManager, ToAgent>>;
  readonly timeouts: Timeouts;
  readonly onMembership: (message: Extract<ToAgent, { kind: "membership" }>) => void;
  /** Called if the cluster has removed this node or does not know it, or if another host is using its identity. */
  readonly onRefused: (reason: "removed" | "unknown-node" | "duplicate") => void;
  /** Called when the cluster has recorded this node as ready. */
  readonly onRegistered: () => void;
}
