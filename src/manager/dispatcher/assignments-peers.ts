/** The endpoints of networks and the services on them, as nodes are told of them. */
import { parseIpv4 } from "../../lib/ipv4.ts";
import { clientAddressMode } from "../../model/client-address.ts";
import { interfaceSettings } from "../../model/endpoint-options.ts";
import { expandHostname } from "../../model/expand.ts";
import type { Network } from "../../model/network.ts";
import type { Node } from "../../model/node.ts";
import type { Service } from "../../model/service.ts";
import { type Task, taskName } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { macForAddress } from "../../overlay-net/plan/addresses.ts";
import type { View } from "../../store/types.ts";
import type { IngressPort, NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";

/** Digits of a container's id that answer as its name. */
const shortIdDigits = 12;

/** Every endpoint of a network: of tasks and, on the ingress network, of the nodes themselves. */
export function* peersOn(network: Network, view: View): Generator<NetworkPeer> {
  for (const task of view.table("tasks").by("network", network.id)) {
    for (const peer of peersOfTask(task, view)) if (peer.networkId === network.id) yield peer;
  }
  if (!network.spec.ingress || network.removed) return;
  for (const node of view.table("nodes").all()) yield* peerOfNode(node, network.id);
}

/** The endpoints of a task: one for each network it is attached to, while it is on a node that is up and not over. */
export function peersOfTask(task: Task, view: View): readonly NetworkPeer[] {
  if (task.nodeId === null || task.attachments.length === 0) return [];
  if (isBefore(task.status.state, "assigned") || isTerminal(task.status.state)) return [];
  const node = view.table("nodes").get(task.nodeId);
  // Peers on a node that is down are left out: clients get an error from the network at once instead of a timeout.
  if (node === undefined || node.state === "down") return [];
  const known = written.get(task);
  if (known?.node === node) return known.peers;
  const { id: taskId, nodeId, serviceId, serviceName } = task;
  const { containerName, hostname, names } = namesOf(task, node);
  const interfaces = interfaceSettings(
    task.attachments.map(
      ({ networkId }) =>
        task.spec.networks.find(({ target }) => target === networkId)?.driverOptions ?? {},
    ),
    task.spec.container.sysctls,
  );
  const peers = task.attachments.map(({ networkId, address, mac, aliases }, at) => ({
    key: peerKey(networkId, taskId),
    networkId,
    taskId,
    nodeId,
    nodeAddress: dataPathOf(node),
    address,
    mac,
    serviceId,
    serviceName,
    hostname,
    containerName,
    aliases: [...aliases, ...names],
    named: isServing(task),
    ...(interfaces[at]?.ipv6Disabled && { ipv6Disabled: true as const }),
  }));
  written.set(task, { node, peers });
  return peers;
}

/** Names of the task's container; `names` are those beside its aliases. */
function namesOf(
  task: Task,
  { description }: Node,
): Pick<NetworkPeer, "hostname" | "containerName"> & { readonly names: readonly string[] } {
  if (task.attached !== undefined) {
    const { hostname, id, name } = task.attached;
    return { hostname, containerName: name, names: [id.slice(0, shortIdDigits)] };
  }
  const hostname =
    description === null ? "" : expandHostname(task.spec.container, task, description);
  return { hostname, containerName: taskName(task), names: [] };
}

/** Rows never change, so what follows from two of them is made once, however many nodes are told of it. */
const written = new WeakMap<
  Task,
  { readonly node: Node; readonly peers: readonly NetworkPeer[] }
>();

/** A name leads to a task only while it serves: not before it runs, nor once it was told to stop. */
export function isServing({ status, desired }: Pick<Task, "status" | "desired">): boolean {
  return status.state === "running" && !isTerminal(desired);
}

/** The node's own endpoint on the ingress network; none before it has an address. */
export function peerOfNode(node: Node, ingressId: string): readonly NetworkPeer[] {
  const address = node.ingressAddress === null ? null : parseIpv4(node.ingressAddress);
  if (node.ingressAddress === null || address === null) return [];
  return [
    {
      key: nodePeerKey(ingressId, node.id),
      networkId: ingressId,
      taskId: "",
      nodeId: node.id,
      nodeAddress: dataPathOf(node),
      address: node.ingressAddress,
      mac: macForAddress(address),
      serviceId: "",
      serviceName: "",
      hostname: "",
      containerName: "",
      aliases: [],
      named: false,
    },
  ];
}

export function peerKey(networkId: string, taskId: string): string {
  return `${networkId}/${taskId}`;
}
export function nodePeerKey(networkId: string, nodeId: string): string {
  return `${networkId}/node/${nodeId}`;
}

/** How the service is reached on `networks`; null where it has no address on any of them. */
export function endpointOn(
  service: Service,
  networks: ReadonlyMap<string, unknown>,
): ServiceEndpoint | null {
  const { endpoint, spec } = service;
  const own = endpoint?.virtualAddresses.filter(({ networkId }) => networks.has(networkId)) ?? [];
  if (endpoint === null || own.length === 0) return null;
  return {
    key: service.id,
    serviceName: spec.name,
    virtualAddresses: own.map(({ networkId, address }) => ({
      networkId,
      address,
      aliases: spec.task.networks.find(({ target }) => target === networkId)?.aliases ?? [],
    })),
    ingressPorts: ingressPortsOf(service),
  };
}

/** The service's ports that every node has. */
export function ingressPortsOf({ endpoint, spec }: Service): readonly IngressPort[] {
  const ports = endpoint?.ports.filter(({ mode }) => mode === "ingress") ?? [];
  return ports.map((port) => {
    const clientAddress = clientAddressMode(spec.labels, port);
    return clientAddress === "nat" ? port : { ...port, clientAddress };
  });
}

/** Where VXLAN frames reach the node. */
export function dataPathOf(node: Node): string {
  return node.description?.dataPathAddress ?? node.address;
}
