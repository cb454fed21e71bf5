/** Takes nodes into the cluster, and renews their certificates. */

import { type Clock, nsPerMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { Cluster } from "../model/cluster.ts";
import { featureLevels } from "../model/feature-level.ts";
import type { Node, NodeRole } from "../model/node.ts";
import type { Store } from "../store/types.ts";
import type { JoinReply, JoinRequest, RenewReply, RenewRequest } from "../wire/session.ts";
import type { CertificateAuthority, Identity } from "./ca/authority.ts";
import { admissionOf } from "./ca/join-token.ts";
import { issuerOf } from "./ca/root-rotation.ts";
import { commit } from "./control/commit.ts";
import { useJoinToken } from "./control/join-tokens.ts";
import { retryOnConflict } from "./control/retry-on-conflict.ts";
import { joinNode, theCluster } from "./control/swarm.ts";
import { managersOf } from "./dispatcher/node-rows.ts";
import type { ProbeHost } from "./dispatcher/stopped-daemons.ts";
import { requireManagerCandidate } from "./feature-levels.ts";
import type { RaftNode } from "./raft-node.ts";
import type { RelayChannel } from "./relay/multiplexer.ts";

/** The parts that a manager is made of. */
export interface ManagerParts {
  readonly store: Store;
  readonly raft: RaftNode;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly authority: CertificateAuthority;
  /** Checks the host of a stopped daemon. */
  readonly probeHost?: ProbeHost;
  readonly timeouts: Timeouts;
  /** Opens a relay connection to the manager at `address`. Rejects with ShoalError("not-found") if it runs an earlier release. */
  readonly dialRelay: (address: string) => Promise<RelayChannel>;
}

/** The role of this node now: a demoted manager stays one until it has left the Raft membership. */
function effectiveRole(node: Pick<Node, "manager">): NodeRole {
  return node.manager === null ? "worker" : "manager";
}

/** Takes in a node that shows a good token. Any manager can. */
export async function admitNode(
  { store, raft, clock, random, log, authority }: ManagerParts,
  request: JoinRequest,
  seenAddress: string,
): Promise<JoinReply> {
  checkJoin(request);
  await raft.linearize();
  const cluster = theCluster(store.view());
  const { role, made } = admissionOf(cluster, request.token, clock.now());
  if (role === "manager") {
    // The first two releases send identical join requests, so assume the later one.
    const level = request.featureLevel ?? featureLevels.secrets;
    requireManagerCandidate(store.view(), level, "this node");
  }
  const id = random.id();
  const raftId = role === "manager" ? random.id() : null;
  const clusterAddress = reachableAddress(request.clusterAddress, seenAddress);
  const certificatePem = await certifyNode(cluster, id, role, request.csrPem, authority, clock);
  const address = clusterAddress.replace(/:\d+$/, "");
  const availability = made?.availability ?? request.availability;
  const labels = made?.labels ?? {};
  const node = { id, role, availability, labels, address, clusterAddress, raftId };
  await retryOnConflict(
    async () => {
      const view = store.view();
      const join = joinNode(node, view.index);
      if (made === null) return join;
      // Others may have used the token up meanwhile.
      const present = theCluster(view);
      const { made: left } = admissionOf(present, request.token, clock.now());
      return left === null ? join : [...join, ...useJoinToken(present, left)];
    },
    async (group) => {
      await commit(raft, group, id);
    },
  );
  log.info({ nodeId: id, role, clusterAddress }, "node joined");
  return {
    nodeId: id,
    clusterId: cluster.id,
    role,
    certificatePem,
    caPem: cluster.rootCa.certificatePem,
    managers: managersOf(store.view()).filter((manager) => manager !== clusterAddress),
    seenAddress,
    raftId,
  };
}

/** A new certificate with the role that the rows give the node now. */
export async function renewCertificate(
  { store, raft, clock, authority }: ManagerParts,
  request: RenewRequest,
  peer: Identity,
): Promise<RenewReply> {
  if (typeof request?.csrPem !== "string") {
    throw failure("invalid", "renewing: csrPem is missing");
  }
  await raft.linearize();
  const view = store.view();
  const cluster = theCluster(view);
  const node = view.table("nodes").get(peer.nodeId);
  if (node === undefined) {
    throw failure("forbidden", `node ${peer.nodeId} is not in the cluster`);
  }
  const role = effectiveRole(node);
  const certificatePem = await certifyNode(
    cluster,
    node.id,
    role,
    request.csrPem,
    authority,
    clock,
  );
  const raftId = node.manager?.raftId ?? null;
  return { certificatePem, role, raftId };
}

/**
 * A certificate for this manager's own node from the rows as they are here, perhaps old ones: one whose certificate
 * has expired reaches nobody who knows more, and has the root's key anyway. Null when the rows do not know the node.
 */
export async function certifyOwnNode(
  { store, clock, authority }: ManagerParts,
  csrPem: string,
  nodeId: string,
): Promise<string | null> {
  const view = store.view();
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) return null;
  return await certifyNode(theCluster(view), nodeId, effectiveRole(node), csrPem, authority, clock);
}

/** A certificate by the root that signs now, with the bridges that go with it. */
export async function certifyNode(
  cluster: Cluster,
  nodeId: string,
  role: NodeRole,
  csrPem: string,
  authority: CertificateAuthority,
  clock: Clock,
): Promise<string> {
  const subject = { nodeId, clusterId: cluster.id, role };
  const validMs = cluster.spec.nodeCertExpiryNs / nsPerMs;
  const { root, bridgesPem } = issuerOf(cluster);
  return (await authority.sign(root, csrPem, subject, validMs, clock.now())) + bridgesPem;
}

/** The joiner's listening address, with the host as it was seen where it did not say one. */
function reachableAddress(listening: string, seenHost: string): string {
  const colon = listening.lastIndexOf(":");
  const host = listening.slice(0, colon);
  return ["", "0.0.0.0", "[::]"].includes(host)
    ? `${seenHost}${listening.slice(colon)}`
    : listening;
}

function checkJoin(request: JoinRequest): void {
  const text = (value: unknown) => typeof value === "string" && value.length <= 16_384;
  const fields = [request?.token, request?.csrPem, request?.clusterAddress, request?.hostname];
  if (!fields.every(text)) throw failure("invalid", "joining: the request lacks a field");
  if (!Number.isSafeInteger(request.featureLevel ?? 0)) {
    throw failure("invalid", "joining: the feature level is not an integer");
  }
  if (!["active", "pause", "drain"].includes(request.availability)) {
    throw failure("invalid", `joining: invalid availability "${String(request.availability)}"`);
  }
  if (!/^[^\s]*:\d{1,5}$/.test(request.clusterAddress)) {
    throw failure("invalid", `joining: invalid listen address "${request.clusterAddress}"`);
  }
}
