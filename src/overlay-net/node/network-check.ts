/** Tries a node's ways to others, for `shoal network doctor`. */
import type { NativeCore } from "../../engine/native-core.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { NetworkCheckReply, NetworkCheckRequest, PeerCheck } from "../../wire/session.ts";
import { sandboxName } from "../plan/plan.ts";
import type { NetworkReconciler } from "./network-reconciler.ts";

/** How long pings may take, in ms. */
const pingMs = 2_000;
/** A ping's usual length, in bytes of its IP packet. */
const pingBytes = 84;
/** Connections that are tried at once. */
const connectionsMax = 64;

interface CheckParts {
  readonly native: Pick<NativeCore, "call">;
  readonly reconciler: Pick<NetworkReconciler, "assignment" | "findDrift">;
  /** Whether something listens at `host:port`. */
  readonly connects: (address: string) => Promise<boolean>;
}
type Peer = NetworkCheckRequest["peers"][number];

export async function checkNetworks(
  { connects, native, reconciler }: CheckParts,
  { networkId, peers }: NetworkCheckRequest,
): Promise<NetworkCheckReply> {
  const { networks } = reconciler.assignment;
  const drift = await reconciler.findDrift(networkId);
  const ingress = networks.find(({ spec }) => spec.ingress);
  const sandbox = ingress === undefined ? null : sandboxName(ingress.vni);

  /** By node; null where no packet can be sent. */
  async function ping(
    from: string | null,
    addressOf: (peer: Peer) => string | null,
    bytes: number,
  ): Promise<ReadonlyMap<string, boolean>> {
    const asked = peers.flatMap(({ nodeId }, at) => {
      const address = peers[at] === undefined ? null : addressOf(peers[at]);
      return address === null ? [] : [{ nodeId, target: { address, bytes } }];
    });
    if (asked.length === 0) return new Map();
    const targets = asked.map(({ target }) => target);
    const call = { sandbox: from, targets, timeoutMs: pingMs };
    const { answered } = await native.call("network-probe", call);
    return new Map(asked.map(({ nodeId }, at) => [nodeId, answered[at] === true]));
  }

  const none: ReadonlyMap<string, boolean> = new Map();
  const dataPath = (peer: Peer) => peer.dataPathAddress;
  const onIngress = (peer: Peer) => peer.ingressAddress;
  const slots = new Semaphore(connectionsMax);
  const [open, direct, forwarded, overlay, longest] = await Promise.all([
    Promise.all(peers.map((peer) => slots.run(() => connects(peer.clusterAddress)))),
    ping(null, dataPath, pingBytes),
    sandbox === null ? none : ping(sandbox, dataPath, pingBytes),
    sandbox === null ? none : ping(sandbox, onIngress, pingBytes),
    ingress === undefined ? none : ping(sandbox, onIngress, ingress.mtu),
  ]);
  return {
    ...drift,
    peers: peers.map(
      ({ nodeId }, at): PeerCheck => ({
        nodeId,
        connects: open[at] === true,
        direct: direct.get(nodeId) === true,
        forwarded: forwarded.get(nodeId) ?? null,
        overlay: overlay.get(nodeId) ?? null,
        longest: longest.get(nodeId) ?? null,
      }),
    ),
  };
}
