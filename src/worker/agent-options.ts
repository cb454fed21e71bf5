/** What a node's agent needs from its daemon. */

import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { NodeDescription, NodeLoad } from "../model/node.ts";
import type { Networks } from "../overlay-net/node/networks.ts";
import type { ToAgent } from "../wire/session.ts";
import type { AgentContext, AgentPart } from "./agent-part.ts";
import type { ConditionSource } from "./condition-source.ts";
import type { Executor } from "./executor.ts";
import type { GoodbyeReason, SessionOptions } from "./session.ts";
import type { WorkerDb } from "./worker-db.ts";

export type AgentMembership = Omit<
  Extract<ToAgent, { readonly kind: "membership" }>,
  "kind" | "networkSecrets"
>;

export interface AgentOptions {
  readonly nodeId: string;
  /** Returns the current `host:port` on which this node listens for managers. */
  readonly clusterAddress: () => string;
  /**
   * The `host:port` of each manager that is known at startup. Membership messages replace the list.
   */
  readonly managers: readonly string[];
  readonly connect: SessionOptions["connect"];
  readonly executor: Executor;
  readonly networks: Networks;
  /** Creates the parts of the features. If absent, the node only runs tasks. */
  readonly createParts?: (context: AgentContext) => readonly AgentPart[];
  readonly db: WorkerDb;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** `peers` are the data path addresses of the other nodes that share a network with this one. */
  readonly describe: (peers: readonly string[]) => Promise<NodeDescription>;
  /**
   * Returns the host's load for display, or null if there is no new sample. If absent, no load is
   * reported.
   */
  readonly load?: () => NodeLoad | null;
  /** If absent, the node reports no conditions. */
  readonly conditions?: ConditionSource;
  /**
   * Called with the managers' addresses and this node's role, which should be saved for the next
   * start.
   */
  readonly onMembership: (membership: AgentMembership) => void;
  /** Called once per session, when the cluster has stored that this node is ready. */
  readonly onRegistered?: () => void;
  /**
   * Called when a manager rejects this node. The reason `removed` means that it is no longer a
   * member.
   */
  readonly onGoodbye?: (reason: GoodbyeReason) => void;
  /** The daemon's timeouts. If absent, the agent creates its own. */
  readonly timeouts?: Timeouts | undefined;
}
