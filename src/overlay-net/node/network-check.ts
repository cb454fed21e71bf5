/** Tests a node's connectivity to other nodes for `shoal network doctor`. */

import { getFamily } from "../../lib/host-port.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import type { NetworkCheckReply, NetworkCheckRequest, PeerCheck } from "../../wire/session.ts";
import { sandboxName } from "../plan/plan.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";

/** The timeout for pings. */
const pingTimeoutMs = 2_000;
/** The size of the IP packet of a standard ping. */
export const pingBytes = 84;
/** The maximum number of concurrent connection attempts. */
const connectionsMax = 64;

interface CheckDependencies {
  readonly native: Pick<NativeCore, "call">;
  readonly reconciler: Pick<NetworkReconciler, "assignment" | "findDrift">;
  /** Returns true if a connection to `host:port` succeeds. */
  readonly connects: (address: string) => Promise<boolean>;
}
type Peer = NetworkCheckRequest["peers"][number];

export async function checkNetworks(
  { connects, native, reconciler }: CheckDependencies,
  { networkId, peers }: NetworkCheckRequest,
): Promise<NetworkCheckReply> {
  const { networks } = reconciler.assignment;
  const drift = await reconciler.findDrift(networkId);
  const ingress = networks.find(({ spec }) => spec.ingress);
  const sandbox = ingress === undefined ? null : sandboxName(ingress.vni);

  /** Pings the peers and returns the results by node ID. Peers without an address are omitted. */
  async function ping(
    sourceSandbox: string | null,
    selectAddress: (peer: Peer) => string | null,
    bytes: number,
  ): Promise<ReadonlyMap<string, boolean>> {
    const probes = peers.flatMap(({ nodeId }, index) => {
      const address = peers[index] === undefined ? null : selectAddress(peers[index]);
      return address === null ? [] : [{ nodeId, target: { address, bytes } }];
    });
    if (probes.length === 0) return new Map();
    const targets = probes.map(({ target }) => target);
    const call = { sandbox: sourceSandbox, targets, timeoutMs: pingTimeoutMs };
    const { answered } = await native.call("network-probe", call);
    return new Map(probes.map(({ nodeId }, index) => [nodeId, answered[index] === true]));
  }

  const noResults: ReadonlyMap<string, boolean> = new Map();
  // The core pings only IPv4 addresses.
  const getDataPathAddress = ({ dataPathAddress }: Peer) =>
    getFamily(dataPathAddress) === "IPv4" ? dataPathAddress : null;
  const getIngressAddress = (peer: Peer) => peer.ingressAddress;
  const connectionLimit = new Semaphore(connectionsMax);
  const [connected, direct, forwarded, overlay, fullMtu] = await Promise.all([
    Promise.all(peers.map((peer) => connectionLimit.run(() => connects(peer.clusterAddress)))),
    ping(null, getDataPathAddress, pingBytes),
    sandbox === null ? noResults : ping(sandbox, getDataPathAddress, pingBytes),
    sandbox === null ? noResults : ping(sandbox, getIngressAddress, pingBytes),
    ingress === undefined ? noResults : ping(sandbox, getIngressAddress, ingress.mtu),
  ]);
  return {
    ...drift,
    peers: peers.map(
      ({ nodeId }, index): PeerCheck => ({
        nodeId,
        connects: connected[index] === true,
        direct: direct.get(nodeId) === true,
        forwarded: forwarded.get(nodeId) ?? null,
        overlay: overlay.get(nodeId) ?? null,
        longest: fullMtu.get(nodeId) ?? null,
      }),
    ),
  };
}
