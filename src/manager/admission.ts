/** Admits nodes to the cluster and renews their certificates. */

import { type Clock, nsPerMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import {
  getFamily,
  getHost,
  isUnspecifiedHost,
  joinAddress,
  splitAddress,
} from "../lib/host-port.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import { requireSigningTime } from "../model/clock-doubt.ts";
import type { Cluster } from "../model/cluster.ts";
import { featureLevels } from "../model/feature-level.ts";
import type { Node, NodeRole } from "../model/node.ts";
import type { Store } from "../store/types.ts";
import type { CertificateAuthority, Identity } from "../wire/authority.ts";
import type { JoinReply, JoinRequest, RenewReply, RenewRequest } from "../wire/session.ts";
import { requireJoinAddresses, requireSharedFamily } from "./address-families.ts";
import { verifyJoinToken } from "./ca/join-token.ts";
import { currentIssuer } from "./ca/root-rotation.ts";
import { requireManagerCandidate } from "./common/feature-levels.ts";
import { requireCluster } from "./common/lookup.ts";
import { commit } from "./control/commit.ts";
import { useJoinToken } from "./control/join-tokens.ts";
import { retryOnConflict } from "./control/retry-on-conflict.ts";
import { joinNode } from "./control/swarm.ts";
import { managerAddresses, managerAlternatives } from "./dispatcher/node-rows.ts";
import type { ProbeHost } from "./dispatcher/stopped-daemons.ts";
import { hooksOf } from "./hooks.ts";
import type { RaftNode } from "./raft-node.ts";
import type { RelayChannel } from "./relay/multiplexer.ts";
import { requireRoomForNode } from "./swarm-size.ts";

/** The components and dependencies of a manager. */
export interface ManagerContext {
  readonly store: Store;
  readonly raft: RaftNode;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly authority: CertificateAuthority;
  /** Checks whether the host of a stopped daemon is still reachable. */
  readonly probeHost?: ProbeHost;
  readonly timeouts: Timeouts;
  /** Opens a relay connection to the manager at `address`. Rejects with ShoalError("not-found") if it runs an earlier release. */
  readonly dialRelay: (address: string) => Promise<RelayChannel>;
}

/**
 * Returns the node's current role. A demoted manager remains a manager until it has left the Raft
 * membership.
 */
function effectiveRole(node: Pick<Node, "manager">): NodeRole {
  return node.manager === null ? "worker" : "manager";
}

/** Admits a node that presents a valid join token. Any manager can handle this request. */
export async function admitNode(
  { store, raft, clock, random, log, authority }: ManagerContext,
  request: JoinRequest,
  remoteAddress: string,
): Promise<JoinReply> {
  validateJoinRequest(request);
  await raft.linearize();
  const cluster = requireCluster(store.view());
  const { role, customToken } = verifyJoinToken(cluster, request.token, clock.now());
  const clusterAddress = reachableAddress(request.clusterAddress, remoteAddress);
  const address = getHost(clusterAddress);
  requireJoinAddresses(store.view(), clusterAddress, request.dataPathAddress ?? address);
  if (role === "manager") {
    const families = [getFamily(address), ...(request.families ?? [])];
    requireSharedFamily(store.view(), families, "this node");
    // Shoal's first two releases send no feature level and cannot be told apart, so assume the
    // second release.
    const level = request.featureLevel ?? featureLevels.secrets;
    requireManagerCandidate(store.view(), level, "this node");
  }
  requireRoomForNode(store.view());
  for (const hooks of hooksOf(store.view(), "admission")) {
    hooks.checkJoin?.(store.view(), request.featureLevel);
  }
  requireSigningTime(clock);
  const id = random.id();
  const raftId = role === "manager" ? random.id() : null;
  const certificatePem = await issueNodeCertificate(
    cluster,
    id,
    role,
    request.csrPem,
    authority,
    clock,
  );
  const availability = customToken?.availability ?? request.availability;
  const labels = customToken?.labels ?? {};
  const node = { id, role, availability, labels, address, clusterAddress, raftId };
  await retryOnConflict(
    { clock, random },
    async () => {
      const view = store.view();
      const joinActions = joinNode(node, view.index);
      if (customToken === null) return joinActions;
      // Other nodes may have used up the token in the meantime.
      const currentCluster = requireCluster(view);
      const { customToken: currentToken } = verifyJoinToken(
        currentCluster,
        request.token,
        clock.now(),
      );
      return currentToken === null
        ? joinActions
        : [...joinActions, ...useJoinToken(currentCluster, currentToken)];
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
    managers: managerAddresses(store.view()).filter((manager) => manager !== clusterAddress),
    managerAlternatives: managerAlternatives(store.view()),
    seenAddress: remoteAddress,
    raftId,
  };
}

/** Issues a new certificate with the node's current role in the store. */
export async function renewCertificate(
  { store, raft, clock, authority }: ManagerContext,
  request: RenewRequest,
  peer: Identity,
): Promise<RenewReply> {
  if (typeof request?.csrPem !== "string") {
    throw failure("invalid", "renewing: csrPem is missing");
  }
  await raft.linearize();
  const view = store.view();
  const cluster = requireCluster(view);
  const node = view.table("nodes").get(peer.nodeId);
  if (node === undefined) {
    throw failure("forbidden", `node ${peer.nodeId} is not in the cluster`);
  }
  requireSigningTime(clock);
  const role = effectiveRole(node);
  const certificatePem = await issueNodeCertificate(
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
 * Issues a certificate for this manager's own node from the local store, which may be stale. This
 * is needed because a manager with an expired certificate cannot reach its peers. It is safe
 * because the manager already has the root key. Returns null if the node is not in the store.
 */
export async function issueOwnCertificate(
  { store, clock, authority }: ManagerContext,
  csrPem: string,
  nodeId: string,
): Promise<string | null> {
  const view = store.view();
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) return null;
  return await issueNodeCertificate(
    requireCluster(view),
    nodeId,
    effectiveRole(node),
    csrPem,
    authority,
    clock,
  );
}

/**
 * Signs a node certificate with the current signing root, and appends the cross-signed
 * intermediates.
 */
export async function issueNodeCertificate(
  cluster: Cluster,
  nodeId: string,
  role: NodeRole,
  csrPem: string,
  authority: CertificateAuthority,
  clock: Clock,
): Promise<string> {
  const subject = { nodeId, clusterId: cluster.id, role };
  const validMs = cluster.spec.nodeCertExpiryNs / nsPerMs;
  const { root, bridgesPem } = currentIssuer(cluster);
  return (await authority.sign(root, csrPem, subject, validMs, clock.now())) + bridgesPem;
}

/**
 * Returns the joining node's listen address, with an unspecified host replaced by the request's
 * source address.
 */
function reachableAddress(listenAddress: string, remoteHost: string): string {
  const listen = splitAddress(listenAddress);
  if (listen === null)
    throw failure("invalid", `joining: invalid listen address "${listenAddress}"`);
  return joinAddress(isUnspecifiedHost(listen.host) ? remoteHost : listen.host, listen.port);
}

function validateJoinRequest(request: JoinRequest): void {
  const isValidString = (value: unknown) => typeof value === "string" && value.length <= 16_384;
  const fields = [request?.token, request?.csrPem, request?.clusterAddress, request?.hostname];
  if (!fields.every(isValidString)) throw failure("invalid", "joining: the request lacks a field");
  if (!Number.isSafeInteger(request.featureLevel ?? 0)) {
    throw failure("invalid", "joining: the feature level is not an integer");
  }
  if (!["active", "pause", "drain"].includes(request.availability)) {
    throw failure("invalid", `joining: invalid availability "${String(request.availability)}"`);
  }
  if (!isValidString(request.dataPathAddress ?? "") || !Array.isArray(request.families ?? [])) {
    throw failure("invalid", "joining: the data path address or the address families are invalid");
  }
}
