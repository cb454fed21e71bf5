/**
 * Prepares the certificates, state and initial rows of a new cluster whose first manager is this
 * node.
 */

import type { AdvertisedAddresses, InitRequest } from "../backend/swarm.ts";
import { isMeshRequested } from "../features/mesh/model/settings.ts";
import { certificateAuthority, createNodeKey } from "../io/cluster/certificates.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import { type Clock, nsPerMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import { getHost, joinAddress } from "../lib/host-port.ts";
import type { Random } from "../lib/random.ts";
import { requireFirstDataPath } from "../manager/address-families.ts";
import { firstSubnet, validatePools, withIpv4Pool } from "../manager/control/pools.ts";
import { createCluster } from "../manager/control/swarm.ts";
import { defaultClusterSpec, defaultDataPathPort, defaultSubnetSize } from "../model/defaults.ts";
import type { NodeDescription } from "../model/node.ts";
import type { ActionGroup } from "../store/types.ts";
import type { RootCa } from "../wire/authority.ts";
import { resolveAdvertise, resolveDataPath, resolveListen } from "./addresses.ts";
import {
  isLocalAddress,
  type NodeNetworkContext,
  thisHost,
  toRequestedAddresses,
} from "./advertised-addresses.ts";
import type { SwarmState } from "./swarm-state.ts";

export interface NewCluster {
  readonly state: SwarmState;
  readonly identity: TlsIdentity;
  /** The initial rows: the cluster, this node and the ingress network. */
  readonly rows: ActionGroup;
}

/** Computes everything that the new cluster needs, without writing or starting anything. */
export async function prepareNewCluster(
  request: InitRequest,
  options: {
    readonly clock: Clock;
    readonly random: Random;
    readonly describe: (context: NodeNetworkContext) => Promise<NodeDescription>;
  },
): Promise<NewCluster> {
  if (request.spec.externalCas !== undefined && request.spec.externalCas.length > 0) {
    throw failure(
      "invalid",
      "swarm init: a new swarm creates its own root certificate, which no external CA can sign for. Omit --external-ca, then switch to the external CA with `docker swarm ca --rotate --ca-cert FILE --external-ca ...`",
    );
  }
  const { clock, random } = options;
  const state = await firstManagerState(request, random);
  const { dataPathAddress } = state;
  const { routes } = await options.describe({ dataPathAddress, peers: [], isAlone: true });
  const pools = withIpv4Pool(request.addressPools);
  const subnetSize = request.subnetSize || defaultSubnetSize;
  validatePools(request.addressPools, subnetSize, routes);
  const spec = { ...defaultClusterSpec, ...request.spec };
  requireFirstDataPath(spec, dataPathAddress);
  // Encrypted networks use the port after the data path port.
  if (isMeshRequested(spec.labels) && [0, 1].includes(state.listenPort - state.dataPathPort)) {
    throw failure(
      "invalid",
      `swarm init: the mesh uses UDP port ${state.listenPort}, so VXLAN cannot use --data-path-port ${state.dataPathPort}; omit that flag, because its port need not be open`,
    );
  }
  const root = await certificateAuthority.createRoot(clock.now());
  const identity = await createFirstManagerIdentity(
    root,
    state,
    spec.nodeCertExpiryNs / nsPerMs,
    clock,
  );
  const { nodeId, clusterAddress } = state;
  const rows = createCluster(
    {
      id: state.clusterId,
      spec,
      root,
      addressPools: pools,
      subnetSize,
      dataPathPort: state.dataPathPort,
      ingressSubnet: firstSubnet(pools, subnetSize, routes),
    },
    {
      id: nodeId,
      role: "manager",
      availability: request.availability,
      address: getHost(clusterAddress),
      clusterAddress,
      raftId: state.raftId,
    },
    random,
  );
  return { state, identity, rows };
}

/** Returns the state of the first manager of a new swarm. */
export async function firstManagerState(
  request: AdvertisedAddresses & { readonly dataPathPort: number },
  random: Random,
): Promise<SwarmState & { readonly raftId: string }> {
  const interfaces = await thisHost.interfaces();
  const listen = resolveListen(request.listenAddress, interfaces);
  const advertise = resolveAdvertise(request.advertiseAddress, listen, interfaces);
  const clusterAddress = joinAddress(advertise.host, advertise.port);
  return {
    version: 1,
    nodeId: random.id(),
    clusterId: random.id(),
    role: "manager",
    raftId: random.id(),
    raftBegun: true,
    managers: [clusterAddress],
    listenHost: listen.host,
    listenPort: listen.port,
    clusterAddress,
    dataPathAddress: resolveDataPath(request.dataPathAddress, advertise, interfaces),
    dataPathPort: request.dataPathPort || defaultDataPathPort,
    asked: toRequestedAddresses(request, isLocalAddress(advertise.host, interfaces)),
  };
}

/** Creates the first manager's key and certificate, signed by the new root. */
async function createFirstManagerIdentity(
  root: RootCa,
  { nodeId, clusterId }: SwarmState,
  validMs: number,
  clock: Clock,
): Promise<TlsIdentity> {
  const { csrPem, keyPem } = await createNodeKey();
  const subject = { nodeId, clusterId, role: "manager" } as const;
  const now = clock.now();
  const certificatePem = await certificateAuthority.sign(root, csrPem, subject, validMs, now);
  return { caPem: root.certificatePem, certificatePem, keyPem };
}
