/**
 * Joins a cluster. The cluster's root certificate is verified against the token before any secret
 * is sent.
 */

import type { JoinSwarmRequest } from "../backend/swarm.ts";
import { createNodeKey } from "../io/cluster/certificates.ts";
import { fetchRoot, requestJoin } from "../io/cluster/client.ts";
import { toEndpoint } from "../io/cluster/endpoint.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import { getFamily, isUnspecifiedHost, joinAddress } from "../lib/host-port.ts";
import { isNetworkUnreachable } from "../lib/system-errors.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import { parseTokenDigest } from "../manager/ca/join-token.ts";
import { defaultDataPathPort } from "../model/defaults.ts";
import { currentLevel } from "../model/feature-level.ts";
import type { JoinReply, JoinRequest } from "../wire/session.ts";
import {
  listFamilies,
  resolveAdvertise,
  resolveDataPath,
  resolveListen,
  toStableAddress,
} from "./addresses.ts";
import { isLocalAddress, thisHost, toRequestedAddresses } from "./advertised-addresses.ts";
import { ipv6UnsupportedText } from "./docker-messages.ts";
import type { SwarmState } from "./swarm-state.ts";

export interface JoinedCluster {
  readonly state: SwarmState;
  readonly identity: TlsIdentity;
}

/** Asks a manager to admit this node. Nothing is written or started locally. */
export async function joinCluster(
  request: JoinSwarmRequest,
  timeouts: Timeouts,
): Promise<JoinedCluster> {
  if (request.remoteAddresses.length === 0) {
    throw failure("invalid", "at least 1 RemoteAddr is required to join");
  }
  if (request.joinToken === "") {
    throw failure("invalid", "join token is required to join a swarm");
  }
  const digest = parseTokenDigest(request.joinToken);
  const interfaces = await thisHost.interfaces();
  const listen = resolveListen(request.listenAddress, interfaces);
  const advertised =
    request.advertiseAddress === ""
      ? listen
      : resolveAdvertise(request.advertiseAddress, listen, interfaces);
  const requestedDataPath = resolveDataPath(request.dataPathAddress, { host: "" }, interfaces);
  const { csrPem, keyPem } = await createNodeKey();
  const body = {
    token: request.joinToken.trim(),
    csrPem,
    availability: request.availability,
    clusterAddress: joinAddress(advertised.host, advertised.port),
    ...(requestedDataPath !== "" && { dataPathAddress: requestedDataPath }),
    families: isUnspecifiedHost(listen.host) ? listFamilies(interfaces) : [],
    hostname: "",
    featureLevel: currentLevel,
  };
  const reply = await joinThroughAny(request.remoteAddresses, digest, body, timeouts);
  const host = isUnspecifiedHost(advertised.host)
    ? toStableAddress(reply.seenAddress, interfaces)
    : advertised.host;
  const dataPathAddress = requestedDataPath || host;
  const { managerAlternatives } = reply;
  if (
    managerAlternatives === undefined &&
    [host, dataPathAddress].map(getFamily).includes("IPv6")
  ) {
    throw failure("failed-precondition", ipv6UnsupportedText(reply.nodeId, reply.role));
  }
  const state: SwarmState = {
    version: 1,
    nodeId: reply.nodeId,
    clusterId: reply.clusterId,
    role: reply.role,
    raftId: reply.raftId,
    raftBegun: false,
    managers: reply.managers,
    managerAlternatives,
    listenHost: listen.host,
    listenPort: listen.port,
    clusterAddress: joinAddress(host, advertised.port),
    dataPathAddress,
    dataPathPort: defaultDataPathPort,
    asked: toRequestedAddresses(request, isLocalAddress(host, interfaces)),
  };
  return { state, identity: { caPem: reply.caPem, certificatePem: reply.certificatePem, keyPem } };
}

/**
 * Joins through the first of `addresses` that is available. If a manager rejects the token, no
 * other address is tried.
 */
async function joinThroughAny(
  addresses: readonly string[],
  digest: string,
  body: JoinRequest,
  timeouts: Timeouts,
): Promise<JoinReply> {
  const failures: string[] = [];
  for (const address of addresses) {
    try {
      const caPem = await fetchRoot(address, digest);
      return await requestJoin(address, caPem, body, timeouts.factor);
    } catch (error) {
      if (error instanceof ShoalError && error.code !== "unavailable") throw error;
      failures.push(errorMessage(error) + explainFamily(address, errorMessage(error)));
    }
  }
  throw failure("unavailable", `could not join the swarm: ${failures.join("; ")}`);
}

function explainFamily(address: string, problem: string): string {
  const [, host, port] = /^([^[]*:.*):(\d{4})$/.exec(address) ?? [];
  if (host !== undefined) return ` (to specify a port, write [${host}]:${port})`;
  if (!isNetworkUnreachable(problem)) return "";
  return ` (this host has no route to it; if the manager has both IPv4 and IPv6, use its other address)`;
}

/** Returns the first of `addresses` that responds with the root certificate that `digest` pins. */
export async function findReachableManager(
  addresses: readonly string[],
  digest: string,
): Promise<string> {
  const failures: string[] = [];
  for (const address of addresses) {
    try {
      await fetchRoot(address, digest);
      const { host, port } = toEndpoint(address);
      return joinAddress(host, port);
    } catch (error) {
      failures.push(errorMessage(error));
    }
  }
  throw failure("unavailable", `could not find the swarm's managers: ${failures.join("; ")}`);
}
