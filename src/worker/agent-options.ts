/** What a node's agent needs from its daemon. */

import type { AgentMesh } from "../features/mesh/node/node-mesh.ts";
import type { LoadSources } from "../features/scaling/node/reporter.ts";
import type { SleepHost } from "../features/sleep/node/sleep-agent.ts";
import type { VolumeHost } from "../features/volumes/node/volume-host.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { NodeDescription, NodeLoad } from "../model/node.ts";
import type { Networks } from "../overlay-net/node/networks.ts";
import type { HttpAssignment, TrafficSample } from "../wire/http.ts";
import type { LogAssignment } from "../wire/logs.ts";
import type { RebootOrder, ToAgent } from "../wire/session.ts";
import type { ConditionSource } from "./condition-source.ts";
import type { Executor } from "./executor.ts";
import type { GoodbyeReason, SessionOptions } from "./session.ts";
import type { WorkerDb } from "./worker-db.ts";

export type AgentMembership = Omit<
  Extract<ToAgent, { readonly kind: "membership" }>,
  "kind" | "networkSecrets"
>;

/** The proxy learns its tasks from the networks, and everything else from the session. */
export interface AgentProxy {
  receive(assignment: HttpAssignment): void;
  apply(): Promise<void>;
  onTraffic(send: (samples: readonly TrafficSample[]) => void): void;
}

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
  readonly volumeHost: VolumeHost;
  /** If absent, the node runs no HTTP proxy. */
  readonly httpProxy?: AgentProxy;
  /** If absent, the node cannot join a mesh. */
  readonly mesh?: AgentMesh;
  /** If absent, the node reports nothing about services with `shoal.scale`. */
  readonly loadSources?: LoadSources;
  /** If absent, the node confirms no sleep and wakes no service. */
  readonly sleepHost?: SleepHost;
  readonly onLogAssignment?: (assignment: LogAssignment) => void;
  readonly onReboot?: (order: RebootOrder) => void;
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
