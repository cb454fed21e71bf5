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
import { findCluster } from "../common/lookup.ts";
import { summarizeRights } from "../node-rights.ts";
import type { IsHeld, MutableAssignments, StaleParts } from "./assignments.ts";
import {
  alignedNodesMax,
  heartbeatJitter,
  heartbeatMsMax,
  heartbeatMsMin,
  heartbeatScaleMax,
  missedHeartbeatsMax,
  nodesPerScaleStep,
} from "./limits.ts";
import { managerAlternatives, resolveNodeAddress, trustedRootField } from "./node-rows.ts";

export type AgentChannel = Channel<ToAgent, ToManager>;

/** The node at the other end of a session, as identified by its certificate and source address. */
export interface SessionPeer {
  readonly nodeId: string;
  readonly role: NodeRole;
  /** The IPv4 source address, without a port. */
  readonly address: string;
  /**
   * The follower that relays the session. Absent if the agent is connected directly to this
   * manager.
   */
  readonly relay?: {
    readonly nodeId: string;
    readonly connection: {
      readonly silentMs: number;
      readonly stalledMs: number;
      readonly timeoutMultiplier: number;
      readonly isClosed: boolean;
    };
  };
}

export interface Session {
  readonly id: string;
  readonly nodeId: string;
  readonly channel: AgentChannel;
  readonly peer: SessionPeer;
  readonly isHeld: IsHeld;
  /** The address on which the node reports that it listens for managers. */
  readonly listenAddress: string;
  /** The instance ID of the agent process. */
  readonly instance: string | undefined;
  /** The attempt number of the agent's hello, or 0 for agents of earlier releases. */
  readonly attempt: number;
  readonly heartbeatMs: number;
  /** The factor for `heartbeatMs` that was last sent to the node. */
  scale: number;
  /** The assignments that were sent to the node. */
  readonly sent: MutableAssignments;
  /**
   * The networks that were removed from the node's assignments, each with the revision that removed
   * it. The node may route clients there until it applies that revision.
   */
  readonly leftNetworks: Map<string, number>;
  revision: number;
  appliedRevision: number;
  lastMessageAt: InstantMs;
  cancelDeadline: () => void;
  /** The parts of the assignments that may differ from `sent`. */
  stale: StaleParts;
  /** The last membership message that was sent, as JSON. */
  membership: string;
  /** The load that the node last reported, or null. */
  load: NodeLoad | null;
  /** True once the `registered` message has been sent. */
  registered: boolean;
}

export interface SessionInfo {
  readonly nodeId: string;
  readonly session: string;
  /** The last revision of the assignments that was sent. */
  readonly revision: number;
  /** The last revision that the node has applied, or 0. */
  readonly appliedRevision: number;
  readonly lastMessageAt: InstantMs;
  readonly load: NodeLoad | null;
}

/** Returns how long a session may be silent under the cluster's current spec. */
export function silenceTimeoutMs(
  cluster: Cluster | null,
  { heartbeatMs, scale }: Pick<Session, "heartbeatMs" | "scale">,
): number {
  return missedHeartbeatsMax * Math.max(periodMs(cluster, scale), heartbeatMs * scale);
}

/**
 * Returns how long a node may be without a session. It is `baseMs`, extended if the cluster's size
 * or spec allows a longer silence.
 */
export function absenceTimeoutMs(view: View, baseMs: number, minScale = 1): number {
  const scale = heartbeatScale(view, minScale);
  return Math.max(baseMs * scale, missedHeartbeatsMax * periodMs(findCluster(view), scale));
}

/**
 * Returns the factor by which heartbeat intervals and grace periods are extended for the cluster's
 * size. The spec's period caps it, and `minScale` is the daemon's own minimum.
 */
export function heartbeatScale(view: View, minScale = 1): number {
  const scaleForSize = Math.ceil(view.table("nodes").size / nodesPerScaleStep);
  const { heartbeatPeriodNs } = findCluster(view)?.spec ?? defaultClusterSpec;
  const scaleForSpec = Math.floor(heartbeatPeriodNs / nsPerMs / heartbeatMsMax);
  return Math.max(minScale, Math.min(scaleForSize, scaleForSpec, heartbeatScaleMax));
}

/** Sends the cluster's heartbeat scale to the node if it has changed. */
export function syncHeartbeatScale(session: Session, view: View, minScale = 1): void {
  const scale = heartbeatScale(view, minScale);
  if (scale === session.scale) return;
  session.scale = scale;
  session.channel.send({ kind: "pace", slowdown: scale });
}

/**
 * Returns the period after which a silent node has missed a heartbeat. Unless a user configured a
 * period, it is shorter than Docker's default. A node that lost power is then marked down after 3 s
 * instead of 15 s.
 */
function periodMs(cluster: Cluster | null, scale: number): number {
  if (cluster === null) return heartbeatMsMax;
  const { heartbeatPeriodNs, heartbeatIsSet = false } = cluster.spec;
  const isSet = heartbeatIsSet || heartbeatPeriodNs !== defaultClusterSpec.heartbeatPeriodNs;
  return isSet ? heartbeatPeriodNs / nsPerMs : heartbeatMsMax * scale;
}

export function chooseHeartbeatMs(view: View, random: Random): number {
  const cluster = findCluster(view);
  const configuredMs = (cluster?.spec.heartbeatPeriodNs ?? Number.POSITIVE_INFINITY) / nsPerMs;
  const base = Math.min(heartbeatMsMax, Math.max(heartbeatMsMin, configuredMs));
  const steps = 1_000;
  const jitter = ((2 * random.below(steps + 1)) / steps - 1) * heartbeatJitter;
  return Math.round(view.table("nodes").size <= alignedNodesMax ? base : base * (1 + jitter));
}

/** Builds the message that informs a node of its role and of the managers. */
export function buildMembershipMessage(
  { sent, listenAddress, peer }: Session,
  node: Node,
  managers: readonly string[],
  cluster: Cluster | null,
  view: View,
): Extract<ToAgent, { readonly kind: "membership" }> {
  const ownAddress = resolveNodeAddress(listenAddress, peer.address, node).clusterAddress;
  const alternatives = managerAlternatives(view);
  // A node is a manager from when it gets a Raft ID until Raft has removed it. Its certificate
  // reflects that role.
  return {
    kind: "membership",
    // The node's row may still have its old address.
    managers: managers.map((address) => (address === node.manager?.address ? ownAddress : address)),
    ...(Object.keys(alternatives).length > 0 && { managerAlternatives: alternatives }),
    role: node.manager === null ? "worker" : "manager",
    raftId: node.manager?.raftId ?? null,
    dataPathPort: cluster?.dataPathPort ?? 0,
    rights: summarizeRights(view),
    ...trustedRootField(cluster),
    ...([...sent.networks.values()].some(isEncrypted) && networkSecretsField(cluster)),
  };
}

function networkSecretsField(cluster: Cluster | null): {
  readonly networkSecrets?: NetworkSecrets;
} {
  if (cluster?.networkSecrets == null) return {};
  const { secrets, sending } = cluster.networkSecrets;
  return { networkSecrets: { secrets, sending } };
}

/**
 * Checks the basic shape of a decoded message, so that a malformed one from a worker cannot crash
 * the leader.
 */
export function isMessage(message: unknown): message is ToManager {
  return typeof message === "object" && message !== null && "kind" in message;
}
