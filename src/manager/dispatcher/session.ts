/** One node's connection to the leader. */
import { type InstantMs, nsPerMs } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Cluster } from "../../model/cluster.ts";
import { defaultClusterSpec } from "../../model/defaults.ts";
import { isEncrypted, type NetworkSecrets } from "../../model/encryption.ts";
import type { Node, NodeLoad, NodeRole } from "../../model/node.ts";
import type { View } from "../../store/types.ts";
import type { Channel } from "../../wire/channel.ts";
import type { ToAgent, ToManager } from "../../wire/session.ts";
import { rightsSummaryOf } from "../node-rights.ts";
import type { MutableAssignments, Stale } from "./assignments.ts";
import {
  heartbeatMsMax,
  heartbeatMsMin,
  heartbeatScaleMax,
  heartbeatSpread,
  missedHeartbeatsMax,
  nodesPerScaleStep,
} from "./limits.ts";
import { findCluster, resolveNodeAddress, trustedRootField } from "./node-rows.ts";

export type AgentChannel = Channel<ToAgent, ToManager>;

/** The node at the other end, by its certificate, and the address it connects from. */
export interface SessionPeer {
  readonly nodeId: string;
  readonly role: NodeRole;
  /** IPv4, without port. */
  readonly address: string;
  /** The follower that carries the session. Absent: the agent is connected to this manager. */
  readonly relay?: {
    readonly nodeId: string;
    readonly connection: {
      readonly silentMs: number;
      readonly stalledMs: number;
      readonly patience: number;
      readonly isClosed: boolean;
    };
  };
}

export interface Session {
  readonly id: string;
  readonly nodeId: string;
  readonly channel: AgentChannel;
  readonly peer: SessionPeer;
  /** Where the node says it listens for managers. */
  readonly listening: string;
  /** The process that says hello, as it names itself. */
  readonly instance: string | undefined;
  /** Number of its hello; 0 for agents of earlier releases. */
  readonly attempt: number;
  readonly heartbeatMs: number;
  /** The factor on `heartbeatMs` that the node was last told. */
  scale: number;
  /** The assignments that the node was sent. */
  readonly have: MutableAssignments;
  /** Networks that it was told to leave, each with the revision that says so: until that is in force the node leads clients there. */
  readonly left: Map<string, number>;
  revision: number;
  appliedRevision: number;
  lastHeardAt: InstantMs;
  cancelDeadline: () => void;
  /** The parts that may differ from `have`. */
  stale: Stale;
  /** The membership it was last told, as text. */
  membership: string;
  /** As its node said last; null before. */
  load: NodeLoad | null;
  /** It was told that its node is on record. */
  registered: boolean;
}

export interface SessionInfo {
  readonly nodeId: string;
  readonly session: string;
  /** Last revision of the assignments that was sent. */
  readonly revision: number;
  /** Last one the node said is in force there; 0 before the first. */
  readonly appliedRevision: number;
  readonly lastHeardAt: InstantMs;
  readonly load: NodeLoad | null;
}

/** How long a session may be silent: as the cluster's spec says now. */
export function silenceMs(
  cluster: Cluster | null,
  { heartbeatMs, scale }: Pick<Session, "heartbeatMs" | "scale">,
): number {
  return missedHeartbeatsMax * Math.max(periodMs(cluster, scale), heartbeatMs * scale);
}

/** How long a node may be without session: `usual`, and longer where the cluster's size or spec allows a longer silence. */
export function absenceMs(view: View, usual: number, least = 1): number {
  const scale = heartbeatScale(view, least);
  return Math.max(usual * scale, missedHeartbeatsMax * periodMs(findCluster(view), scale));
}

/** The factor by which heartbeats and graces are longer at this cluster's size; the period of its spec bounds it. `least` is the daemon's own. */
export function heartbeatScale(view: View, least = 1): number {
  const bySize = Math.ceil(view.table("nodes").size / nodesPerScaleStep);
  const { heartbeatPeriodNs } = findCluster(view)?.spec ?? defaultClusterSpec;
  const bySpec = Math.floor(heartbeatPeriodNs / nsPerMs / heartbeatMsMax);
  return Math.max(least, Math.min(bySize, bySpec, heartbeatScaleMax));
}

/** Tells the node the cluster's heartbeat scale, unless it has it. */
export function adjustPace(session: Session, view: View, least = 1): void {
  const scale = heartbeatScale(view, least);
  if (scale === session.scale) return;
  session.scale = scale;
  session.channel.send({ kind: "pace", slowdown: scale });
}

/** Period after which a silent node has missed a heartbeat. Where nobody set one it is shorter than docker's default: a node that lost power is then down in 3 s instead of 15. */
function periodMs(cluster: Cluster | null, scale: number): number {
  if (cluster === null) return heartbeatMsMax;
  const { heartbeatPeriodNs, heartbeatIsSet = false } = cluster.spec;
  const isSet = heartbeatIsSet || heartbeatPeriodNs !== defaultClusterSpec.heartbeatPeriodNs;
  return isSet ? heartbeatPeriodNs / nsPerMs : heartbeatMsMax * scale;
}

export function heartbeatMsOf(cluster: Cluster | null, random: Random): number {
  const wanted = (cluster?.spec.heartbeatPeriodNs ?? Number.POSITIVE_INFINITY) / nsPerMs;
  const base = Math.min(heartbeatMsMax, Math.max(heartbeatMsMin, wanted));
  const steps = 1_000;
  const spread = ((2 * random.below(steps + 1)) / steps - 1) * heartbeatSpread;
  return Math.round(base * (1 + spread));
}

/** Message that tells a node its own role and the managers. */
export function membershipOf(
  { have, listening, peer }: Session,
  node: Node,
  managers: readonly string[],
  cluster: Cluster | null,
  view: View,
): Extract<ToAgent, { readonly kind: "membership" }> {
  const own = resolveNodeAddress(listening, peer.address, node).clusterAddress;
  // A node is a manager from the time it has its Raft id until Raft has let it go; its certificate follows that.
  return {
    kind: "membership",
    // Its row may still say where it was before.
    managers: managers.map((one) => (one === node.manager?.address ? own : one)),
    role: node.manager === null ? "worker" : "manager",
    raftId: node.manager?.raftId ?? null,
    dataPathPort: cluster?.dataPathPort ?? 0,
    rights: rightsSummaryOf(view),
    ...trustedRootField(cluster),
    ...([...have.networks.values()].some(isEncrypted) && secretsOf(cluster)),
  };
}

function secretsOf(cluster: Cluster | null): { readonly networkSecrets?: NetworkSecrets } {
  if (cluster?.networkSecrets == null) return {};
  const { secrets, sending } = cluster.networkSecrets;
  return { networkSecrets: { secrets, sending } };
}

/** Messages are decoded but not checked: no worker may crash the leader with one. */
export function isMessage(message: unknown): message is ToManager {
  return typeof message === "object" && message !== null && "kind" in message;
}
