/** The protocol between a node's agent and a manager, over one mutual-TLS websocket at /session. */
import type { NetworkSecrets } from "../model/encryption.ts";
import type { Network } from "../model/network.ts";
import type { NodeDescription, NodeLoad, NodeRole } from "../model/node.ts";
import type { PublishedPort } from "../model/port.ts";
import type { GenericResource } from "../model/resources.ts";
import type { Config, Secret } from "../model/secret.ts";
import type { AttachedContainer, Attachment, Task, TaskStatus } from "../model/task.ts";
import type { RightsSummary } from "./node-rights.ts";

export const sessionVersion = 1;

export type ToManager =
  | {
      readonly kind: "hello";
      readonly version: number;
      readonly nodeId: string;
      readonly description: NodeDescription;
      /** `host:port` where this node listens for managers. */
      readonly clusterAddress: string;
      /** Another one for each start of the agent; absent from agents of earlier releases. */
      readonly instance?: string;
      /** The agent handles `accepted` and `reopen`, so a follower may carry its session. Absent from agents of earlier releases. */
      readonly relayable?: boolean;
      /** Counts the hellos of this instance, so that one that a follower delayed does not replace a newer session. */
      readonly attempt?: number;
      /** The factor by which the agent has lengthened its own timeouts. Absent: 1. */
      readonly patience?: number;
      /** Has the effect of a `host-shutdown` message, and keeps the node from being marked ready. */
      readonly isShuttingDown?: true;
      /** Every status the agent holds; the manager may have missed some. */
      readonly statuses: readonly StatusReport[];
    }
  /** `load` comes now and then, and not from agents of earlier releases. */
  | {
      readonly kind: "heartbeat";
      readonly sequence: number;
      readonly load?: NodeLoad;
      readonly patience?: number;
    }
  | { readonly kind: "describe"; readonly description: NodeDescription }
  | { readonly kind: "status"; readonly updates: readonly StatusReport[] }
  /** The daemon stops and its containers keep running, or the node leaves the swarm. Earlier releases ignore it. */
  | { readonly kind: "stopping"; readonly leavesSwarm: boolean }
  /** The host is shutting down, and the leader is to move the node's tasks. Earlier releases ignore it. */
  | { readonly kind: "host-shutdown" }
  /** Asks for the image that the managers have by a name; only after a welcome with `findsImages`. */
  | {
      readonly kind: "find-image";
      readonly sequence: number;
      readonly name: string;
      readonly platform: string;
    }
  /** The assignments of this revision are in force here (networks, names and peers included). */
  | { readonly kind: "applied"; readonly revision: number };
export interface StatusReport {
  readonly taskId: string;
  readonly status: TaskStatus;
}
export type ToAgent =
  /** The manager keeps this connection until the leader has answered the hello, and answers heartbeats meanwhile. */
  | { readonly kind: "accepted" }
  /** The session has ended, but the connection stays open: the agent sends a new hello on it for the next leader. */
  | { readonly kind: "reopen" }
  | {
      readonly kind: "welcome";
      readonly session: string;
      readonly heartbeatMs: number;
      /** Absent from managers of earlier releases. */
      readonly findsImages?: boolean;
    }
  /**
   * The factor by which a large cluster stretches the welcome's period and the waits between dials; it is answered with a
   * heartbeat at once. Agents of earlier releases ignore it and keep the welcome's period.
   */
  | { readonly kind: "pace"; readonly slowdown: number }
  /** Once a session: the cluster has on record that this node is here, ready, and what it says of itself. */
  | { readonly kind: "registered" }
  /** The node's `stopping` or `host-shutdown` message is committed. */
  | { readonly kind: "stopping-stored" }
  /** Where managers are now (`host:port`), and what this node is meant to be. Sent on welcome and on change. */
  | {
      readonly kind: "membership";
      readonly managers: readonly string[];
      readonly role: NodeRole;
      readonly raftId: string | null;
      readonly dataPathPort: number;
      /** Absent from managers of earlier releases. */
      readonly root?: TrustedRoot;
      /** Absent from managers of earlier releases. */
      readonly rights?: RightsSummary;
      /** For a node that has an encrypted network; it keeps them in memory alone. Absent: it has none, or there are none yet. */
      readonly networkSecrets?: NetworkSecrets;
    }
  | { readonly kind: "assign-all"; readonly revision: number; readonly set: AssignmentSet }
  | {
      readonly kind: "assign-diff";
      /** The revision this builds on; another one means a gap: say hello again. */
      readonly from: number;
      readonly revision: number;
      readonly put: AssignmentSet;
      readonly remove: { readonly [K in keyof AssignmentSet]: readonly string[] };
    }
  /** All nodes whose heartbeat is late. It replaces the previous list and ends with the session. Earlier releases ignore it. */
  | { readonly kind: "suspects"; readonly nodeIds: readonly string[] }
  | { readonly kind: "heartbeat-reply"; readonly sequence: number }
  /** `image` is null where no manager has one by that name. */
  | { readonly kind: "image-found"; readonly sequence: number; readonly image: NamedImage | null }
  /** The statuses of these tasks are committed. */
  | { readonly kind: "status-stored"; readonly taskIds: readonly string[] }
  | {
      readonly kind: "goodbye";
      readonly reason:
        | "not-leader"
        | "superseded"
        | "duplicate"
        | "removed"
        | "unknown-node"
        | "version";
      /** `host:port` of the leader, when known. */
      readonly leader: string | null;
    };
/** Root that a node is to trust, and the issuer that its certificate is to have. */
export interface TrustedRoot {
  readonly certificatePem: string;
  /** SHA-256 of the public key that signs now: a node whose certificate is another's gets a new one. */
  readonly issuerKey: string;
}
/** All that one node needs to know. */
export interface AssignmentSet {
  /** Tasks assigned to this node. */
  readonly tasks: readonly AssignedTask[];
  /** Networks of those tasks. */
  readonly networks: readonly Network[];
  /** Every running endpoint of those networks on any node, this one included, and its names. */
  readonly peers: readonly NetworkPeer[];
  /** Services that are reached through this node: those on its networks, and those that publish a port. */
  readonly endpoints: readonly ServiceEndpoint[];
  /** Secrets and configs of those tasks; a node keeps them in memory alone. */
  readonly secrets: readonly Secret[];
  readonly configs: readonly Config[];
}
/** How clients reach a service. Its backends are the peers of that service that are `named`. */
export interface ServiceEndpoint {
  /** The service's id. */
  readonly key: string;
  readonly serviceName: string;
  readonly virtualAddresses: readonly {
    readonly networkId: string;
    readonly address: string;
    readonly aliases: readonly string[];
  }[];
  /** Open on every node. */
  readonly ingressPorts: readonly IngressPort[];
}
export interface IngressPort extends PublishedPort {
  /** Its tasks see the client's address; with `local` those of the node that was asked, with `keep` all of them. Absent: neither. */
  readonly clientAddress?: "keep" | "local";
}
/** The part of a task its node acts on: what changes only in the managers' books is left out. */
export interface AssignedTask {
  readonly id: string;
  readonly serviceId: string;
  readonly serviceName: string;
  readonly slot: number;
  readonly jobIteration?: number;
  readonly nodeId: string;
  readonly spec: Task["spec"];
  readonly desired: Task["desired"];
  readonly attachments: readonly Attachment[];
  readonly serviceLabels: Task["serviceLabels"];
  readonly hostPorts: readonly PublishedPort[];
  readonly genericResources: readonly GenericResource[];
  readonly attached?: AttachedContainer;
}
/** One endpoint: a task's address on a network, or a node's own on the ingress network (its taskId is empty). */
export interface NetworkPeer {
  /** `networkId/taskId`. */
  readonly key: string;
  readonly networkId: string;
  readonly taskId: string;
  readonly nodeId: string;
  /** VTEP: where VXLAN frames for it go. */
  readonly nodeAddress: string;
  readonly address: string;
  readonly mac: string;
  readonly serviceId: string;
  readonly serviceName: string;
  /** Of the container, expanded; empty: none of its own. */
  readonly hostname: string;
  /** `service.slot.taskid`. */
  readonly containerName: string;
  readonly aliases: readonly string[];
  /** Running, so its names answer; before that only its path is programmed. */
  readonly named: boolean;
  /** Its node is a suspect. The agent sets this; managers do not send it. */
  readonly suspect?: true;
  /** A sysctl disables IPv6 on its interface. Absent: false. */
  readonly ipv6Disabled?: true;
}

/** The image that a node has by a name. */
export interface NamedImage {
  readonly id: string;
  /** Null: the image does not say. */
  readonly createdAt: number | null;
  /** It was built or loaded in this swarm, and no registry has it. Absent: not so, or not told. */
  readonly isOwn?: boolean;
}

/** Manager to node, and joiner to manager: plain HTTPS on the same port, JSON bodies. Paths and bodies. */
export const clusterPaths = {
  /** GET, no certificate needed: {certificatePem}. The joiner pins it by the token's digest. */
  ca: "/shoal/v1/ca",
  /** POST JoinRequest, no certificate needed: JoinReply. */
  join: "/shoal/v1/join",
  /** POST RenewRequest with the node's certificate: RenewReply. */
  renew: "/shoal/v1/renew",
  /** Websocket, any node's certificate. */
  session: "/shoal/v1/session",
  /** Websocket, managers' certificates only. */
  raft: "/shoal/v1/raft",
  /** Websocket from a follower to the leader, managers' certificates only: see relay.ts. Earlier releases answer 404. */
  relay: "/shoal/v1/relay",
  /** GET with a manager's certificate, on any node: ?task=ID&…; streams one JSON object a line. */
  logs: "/shoal/v1/logs",
  /** GET with a manager's certificate and `Upgrade: shoal-engine`, on any node: the node's API for containers of tasks. */
  engine: "/shoal/v1/engine",
  /** GET …/sha256:HEX?offset=N with any node's certificate, on any node: the blob's bytes; 429 {holders} while it is busy. GET …/?name=NAME&platform=P: NamedImage. */
  blobs: "/shoal/v1/blobs",
  /** POST NetworkCheckRequest with a manager's certificate, on any node: NetworkCheckReply. */
  networkCheck: "/shoal/v1/network-check",
  /** POST AttachmentRequest with any node's certificate, for containers that users made on it. */
  attachments: "/shoal/v1/attachments",
  /** GET ?node=ID with any node's certificate, on a manager: NodeRightsReply. Earlier releases answer 404. */
  nodeRights: "/shoal/v1/node-rights",
} as const;
/** Other nodes to which a node is to try its ways. */
export interface NetworkCheckRequest {
  readonly peers: readonly {
    readonly nodeId: string;
    /** `host:port`. */
    readonly clusterAddress: string;
    readonly dataPathAddress: string;
    /** Its own on the ingress network; null: none. */
    readonly ingressAddress: string | null;
  }[];
  /** The network whose entries are looked at; null: all. */
  readonly networkId: string | null;
}
export interface NetworkCheckReply {
  readonly peers: readonly PeerCheck[];
  /** Entries that the kernel lacks of the node's networks, and those that it has beyond them. */
  readonly missing: number;
  readonly stale: number;
  /** Why the node cannot make its networks as they are to be; null: it can. */
  readonly problem: string | null;
}
/** Which ways to another node work; null: not tried. */
export interface PeerCheck {
  readonly nodeId: string;
  /** Its cluster port. */
  readonly connects: boolean;
  /** Pings from the node's own network, and from behind it as containers send them. */
  readonly direct: boolean;
  readonly forwarded: boolean | null;
  /** Pings through VXLAN, and those that are as long as packets on its networks may be. */
  readonly overlay: boolean | null;
  readonly longest: boolean | null;
}
export interface JoinRequest {
  readonly token: string;
  readonly csrPem: string;
  readonly availability: "active" | "pause" | "drain";
  /** `host:port` where the joiner listens; an unspecified host is replaced by the address seen. */
  readonly clusterAddress: string;
  readonly hostname: string;
  /** Absent in the first two releases. */
  readonly featureLevel?: number;
}
export interface JoinReply {
  readonly nodeId: string;
  readonly clusterId: string;
  readonly role: NodeRole;
  readonly certificatePem: string;
  readonly caPem: string;
  /** `host:port` of every manager. */
  readonly managers: readonly string[];
  /** The joiner's address as the manager saw it. */
  readonly seenAddress: string;
  /** For managers. */
  readonly raftId: string | null;
}
export interface RenewRequest {
  readonly csrPem: string;
}
export interface RenewReply {
  readonly certificatePem: string;
  readonly role: NodeRole;
  readonly raftId: string | null;
}
/** Places of a node's containers on networks of the cluster. */
export type AttachmentRequest =
  /** Answers an AttachableNetwork. */
  | { readonly kind: "find"; readonly network: string }
  /** Answers an AttachReply. The container leaves the place that it had on this network. */
  | ({ readonly kind: "attach" } & AttachRequest)
  /** Answers an empty object. Tasks that are gone are no failure. */
  | { readonly kind: "detach"; readonly taskIds: readonly string[] };
export interface AttachableNetwork {
  readonly id: string;
  readonly name: string;
}
export interface AttachRequest {
  /** Id, name, or the beginning of an id. */
  readonly network: string;
  readonly container: AttachedContainer;
  readonly aliases: readonly string[];
  /** Null: a free one. */
  readonly address: string | null;
  /** Null: the one that follows from the address. */
  readonly mac: string | null;
  /** The container gets no IPv6 address. Absent: false. */
  readonly ipv6Disabled?: true;
}
export interface AttachReply {
  /** The task that holds the place. */
  readonly taskId: string;
  readonly attachment: Attachment;
}
