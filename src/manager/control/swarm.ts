/**
 * Creates and updates the cluster row, rotates its tokens, and creates the rows of joining nodes.
 */

import { isMeshRequested } from "../../features/mesh/model/settings.ts";
import { present } from "../../lib/assert.ts";
import type { Random } from "../../lib/random.ts";
import type { Cluster, ClusterSpec } from "../../model/cluster.ts";
import type { Network } from "../../model/network.ts";
import type { Availability, Node, NodeRole } from "../../model/node.ts";
import type { Labels } from "../../model/stored.ts";
import { validateClusterSpec } from "../../model/validate.ts";
import { insertRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import type { RootCa } from "../../wire/authority.ts";
import { createToken } from "../ca/join-token.ts";
import { type RootChange, requireRotationSupport } from "../ca/root-rotation.ts";
import { createUnlockKey } from "../ca/unlock-key.ts";
import { requireCluster } from "../common/lookup.ts";
import { hooksOf } from "../hooks.ts";
import { rpcError } from "./commit.ts";
import { checkUserNamespaceSettings } from "./user-namespaces.ts";

export interface NewCluster {
  readonly id: string;
  readonly spec: ClusterSpec;
  readonly root: RootCa;
  readonly addressPools: readonly string[];
  readonly subnetSize: number;
  readonly dataPathPort: number;
  /** The subnet of the ingress network, which is the first free subnet in the pools. */
  readonly ingressSubnet: { readonly subnet: string; readonly gateway: string };
}

/**
 * Returns the first write of a cluster, which creates the cluster row, the first node and the
 * ingress network.
 */
export function createCluster(
  cluster: NewCluster,
  firstNode: JoiningNode,
  random: Random,
): ActionGroup {
  validateClusterSpec(cluster.spec);
  const row: Omit<Cluster, "meta"> = {
    id: cluster.id,
    spec: cluster.spec,
    rootCa: cluster.root,
    joinTokens: {
      worker: createToken(cluster.root.digest, random),
      manager: createToken(cluster.root.digest, random),
    },
    unlockKey: cluster.spec.autoLockManagers ? createUnlockKey(random) : null,
    addressPools: cluster.addressPools,
    subnetSize: cluster.subnetSize,
    dataPathPort: cluster.dataPathPort,
    // A new swarm has no connections that the earlier phases would have to keep.
    ...(isMeshRequested(cluster.spec.labels) && { meshPhase: "on" }),
    removedNodes: [],
  };
  const ingress: Omit<Network, "meta"> = {
    id: random.id(),
    spec: {
      name: "ingress",
      labels: {},
      driver: "overlay",
      driverOptions: {},
      internal: false,
      attachable: false,
      ingress: true,
      subnet: null,
      gateway: null,
      addressRange: null,
      reservedAddresses: {},
    },
    vni: 4096,
    subnet: cluster.ingressSubnet.subnet,
    gateway: cluster.ingressSubnet.gateway,
    mtu: 1450,
    cursor: cluster.ingressSubnet.gateway,
    removed: false,
  };
  return [
    insertRow("clusters", row),
    insertRow("nodes", nodeRow(firstNode, 0)),
    insertRow("networks", ingress),
  ];
}

export interface JoiningNode {
  readonly id: string;
  readonly role: NodeRole;
  readonly availability: Availability;
  /** The node's initial labels, if any. */
  readonly labels?: Labels;
  readonly address: string;
  /** The `host:port` on which the node listens. */
  readonly clusterAddress: string;
  /** The Raft peer ID, if the node is a manager. */
  readonly raftId: string | null;
}

/**
 * Returns the action that adds a node. `index` is the store's current index, which is below any
 * version of the new row.
 */
export function joinNode(node: JoiningNode, index: number): ActionGroup {
  return [insertRow("nodes", nodeRow(node, index))];
}

/** Returns the row of a joining node. */
export function nodeRow(node: JoiningNode, index: number): Omit<Node, "meta"> {
  return {
    id: node.id,
    spec: {
      name: "",
      labels: node.labels ?? {},
      role: node.role,
      availability: node.availability,
    },
    description: null,
    state: "unknown",
    stateMessage: "",
    address: node.address,
    clusterAddress: node.clusterAddress,
    role: node.role,
    manager:
      node.role === "manager"
        ? { raftId: present(node.raftId, "a manager's raft id"), address: node.clusterAddress }
        : null,
    ingressAddress: null,
    changedVersion: index,
  };
}

/** Returns the actions that update the cluster spec and rotate the requested tokens and keys. */
export function updateCluster(
  view: View,
  version: number,
  spec: ClusterSpec,
  rotate: {
    readonly workerToken: boolean;
    readonly managerToken: boolean;
    readonly unlockKey: boolean;
  },
  random: Random,
  rootChange: RootChange | null,
): ActionGroup {
  const cluster = requireCluster(view);
  if (cluster.meta.version !== version) throw rpcError("out-of-sequence", "update out of sequence");
  validateClusterSpec(spec);
  if (spec.name !== cluster.spec.name)
    throw rpcError("invalid", "renaming clusters is not supported");
  checkUserNamespaceSettings(view, cluster.spec.labels, spec.labels);
  for (const hooks of hooksOf(view, "admission")) hooks.checkSwarm?.(view, spec);
  const { worker, manager } = cluster.joinTokens;
  const { digest } = cluster.rootCa;
  const joinTokens = {
    worker: rotate.workerToken ? createToken(digest, random) : worker,
    manager: rotate.managerToken ? createToken(digest, random) : manager,
  };
  const unlockKey = nextUnlockKey(cluster, spec, rotate.unlockKey, random);
  if (rootChange?.nextRoot != null) requireRotationSupport(view);
  return [updateRow("clusters", cluster, { spec, joinTokens, unlockKey, ...rootChange })];
}

/**
 * Returns the unlock key after an update. It is kept until it is rotated or autolock is disabled.
 */
function nextUnlockKey(
  cluster: Cluster,
  spec: ClusterSpec,
  rotate: boolean,
  random: Random,
): string | null {
  if (!spec.autoLockManagers) return null;
  const currentKey = cluster.unlockKey ?? null;
  return currentKey === null || rotate ? createUnlockKey(random) : currentKey;
}
