/** Has every node try its ways to the others, and says what is wrong. */
import type { NetworkFinding } from "../../backend/networks.ts";
import { requestNetworkCheck } from "../../io/cluster/client.ts";
import { errorMessage } from "../../lib/errors.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import { dataPathAddress } from "../../manager/dispatcher/assignments-peers.ts";
import { ingressNetwork } from "../../manager/ingress.ts";
import { dialAddress } from "../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import type { Node } from "../../model/node.ts";
import { type CheckedNode, diagnose } from "../../overlay-net/plan/doctor.ts";
import type { View } from "../../store/types.ts";
import type { NetworkCheckReply } from "../../wire/session.ts";

/** Nodes that are asked at once. */
const asksMax = 32;

/** Other nodes in one request, whose body has a limit. */
const peersMax = 200;

/** `networkId`: the one whose entries and addresses are looked at; null: all. */
export async function examineNetworks(
  swarm: Pick<SwarmNode, "identity" | "state">,
  view: View,
  networkId: string | null,
): Promise<readonly NetworkFinding[]> {
  // All is read before the first node is asked: a view lives until the next entry.
  const nodes = [...view.table("nodes").all()];
  const [cluster] = view.table("clusters").all();
  const ingressMtu = ingressNetwork(view)?.mtu ?? 0;
  const networks = [...view.table("networks").all()].filter(
    ({ id, removed }) => !removed && (networkId === null || id === networkId),
  );
  const up = nodes.filter(({ state }) => state === "ready");
  const slots = new Semaphore(asksMax);
  const checked = await Promise.all(
    nodes.map(async (node): Promise<CheckedNode> => {
      const { clusterAddress, description, id } = node;
      const name = description?.hostname || id;
      const routes = description?.routes ?? [];
      const known = { id, name, clusterAddress, dataPathAddress: dataPathAddress(node), routes };
      if (!up.includes(node)) return { ...known, reply: `it is ${node.state}` };
      const peers = up.filter((other) => other !== node).map(peerOf);
      const address = dialAddress(swarm.state(), clusterAddress);
      const ask = async (from: number): Promise<NetworkCheckReply> => {
        const part = { peers: peers.slice(from, from + peersMax), networkId };
        const reply = await requestNetworkCheck(address, swarm.identity(), part);
        if (from + peersMax >= peers.length) return reply;
        return { ...reply, peers: [...reply.peers, ...(await ask(from + peersMax)).peers] };
      };
      try {
        return { ...known, reply: await slots.run(() => ask(0)) };
      } catch (error) {
        return { ...known, reply: errorMessage(error) };
      }
    }),
  );
  return diagnose(checked, networks, {
    dataPathPort: cluster?.dataPathPort ?? 0,
    ingressMtu,
  });
}

function peerOf(node: Node) {
  const { clusterAddress, id: nodeId, ingressAddress } = node;
  return { nodeId, clusterAddress, dataPathAddress: dataPathAddress(node), ingressAddress };
}
