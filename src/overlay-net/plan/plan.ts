/** From what a node was assigned to the networks and ports it should have: pure, so that the same rule runs in the simulator. */
import { assert } from "../../lib/assert.ts";
import { formatIpv4, overlaps, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import { isEncrypted, type NetworkSecrets } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { NativeHostBridge, NativeSandbox } from "../../wire/native.ts";
import type { NetworkPeer, ServiceEndpoint } from "../../wire/session.ts";
import { backendsByService } from "./backends.ts";
import { encryptedPort, planEncryption, type WantedEncryption } from "./encryption.ts";
import { ingressAddressOn, isDisjoint } from "./gateway-network.ts";
import { groupBy } from "./group-by.ts";
import { hostBridgeOf, prefixOf, type WantedHostBridge } from "./host-bridges.ts";
import { ipv6On } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";
import {
  answerWay,
  gatewaysOf,
  ipv6GatewaysOf,
  ipv6WayOut,
  type NetworkUser,
  type WayOut,
  wayOut,
  withIpv6,
} from "./network-user.ts";
import { publishHost, publishIngress, type WantedPublication } from "./published-ports.ts";
import type { WantedPort } from "./wanted-port.ts";

export interface PlanInput {
  readonly nodeId: string;
  /** VTEP of this node: IPv4. */
  readonly localAddress: string;
  /** No interface has `localAddress`, as behind 1:1 NAT. The kernel then chooses the source address of VXLAN packets. */
  readonly isExternal?: boolean;
  readonly dataPathPort: number;
  readonly networks: readonly Network[];
  readonly peers: readonly NetworkPeer[];
  readonly endpoints: readonly ServiceEndpoint[];
  /** Networks that this node has for itself. */
  readonly locals: readonly LocalNetwork[];
  readonly users: readonly NetworkUser[];
  /** For encrypted networks. Absent: not known yet. */
  readonly secrets?: NetworkSecrets;
  /** The kernel's current links. Running containers, and their connections, keep those that they use. Absent: none. */
  readonly existing?: ExistingLinks;
}
export interface ExistingLinks {
  readonly sandboxes: readonly Pick<NativeSandbox, "sandbox" | "ports" | "uplink">[];
  readonly bridges: readonly Pick<NativeHostBridge, "device" | "ports">[];
}
/** One network on this node. */
export interface WantedSandbox {
  readonly sandbox: string;
  readonly networkId: string;
  /** Null for a network whose containers stand beside an interface of the machine. */
  readonly bridge: {
    readonly address: string;
    readonly mac: string | null;
    readonly mtu: number;
  } | null;
  /** Null for a network of this node alone. */
  readonly vxlan: {
    readonly vni: number;
    readonly local: string;
    readonly port: number;
    readonly mtu: number;
    /** Absent: packets are sent as they are. */
    readonly encrypted?: true;
  } | null;
  /** Null for an internal network, and for an overlay network whose containers use `docker_gwbridge`. */
  readonly uplink: {
    readonly device: string;
    readonly address: string;
    readonly subnet: string;
    readonly masquerade: boolean;
    readonly routed?: true;
    readonly bridge?: string;
  } | null;
  readonly ports: readonly WantedPort[];
  /** MAC -> VTEP of its node; remote endpoints only. */
  readonly fdb: ReadonlyMap<string, string>;
  /** Address -> MAC; remote endpoints only. */
  readonly neighbours: ReadonlyMap<string, string>;
  /** Virtual address -> addresses of the tasks that serve it. */
  readonly services: ReadonlyMap<string, readonly string[]>;
  /** The bridge's address, with its prefix length. Absent: it has IPv4 alone. */
  readonly ipv6?: string;
}
export interface NetworkState {
  /** By name. */
  readonly sandboxes: ReadonlyMap<string, WantedSandbox>;
  /** By the name of the device. */
  readonly bridges: ReadonlyMap<string, WantedHostBridge>;
  /** Null: no network is encrypted. */
  readonly encryption: WantedEncryption | null;
  /** By port key. */
  readonly published: ReadonlyMap<string, WantedPublication>;
  /** Ports that somebody else has already, by the user who wants one. */
  readonly refused: ReadonlyMap<string, PublishedPort>;
}

/** Prefix of all our sandboxes: what has it and is not wanted is removed. */
export const sandboxPrefix = "ov-";
/** Prefix of the default names of uplinks. */
export const uplinkPrefix = "shoal";
/** Interface names have at most 15 characters: one letter and these digits of the container's id. */
const portDigits = 12;
/** Sandboxes' ends of their uplinks, up to 169.254.126.255: link-local, so that no address of a user is taken, and below those of clouds' own services (169.254.169.254). */
const firstLinkAddress = "169.254.1.1";
const linkAddresses: number = 126 * 256 - 1;

/** `ov-001000` for VNI 4096. */
export function sandboxName(vni: number): string {
  return `${sandboxPrefix}${hexVni(vni)}`;
}

/** `ov-local` for `bridge`, `ov-local1` for the next network of this node alone. */
export function localSandboxName({ number }: Pick<LocalNetwork, "number">): string {
  return `${sandboxPrefix}${localName(number)}`;
}

/** Returns the default name of the uplink of a bridge network that is in a sandbox. */
export function localUplinkName({ number }: Pick<LocalNetwork, "number">): string {
  return `${uplinkPrefix}-${localName(number)}`;
}

/** Name of a container's port in a sandbox. */
export function portName(containerId: string): string {
  return `v${containerId.slice(0, portDigits)}`;
}

/** Every bridge network, the overlay networks that `users` need, and the ingress network. One that a user names and that is not known yet is left out: its user waits. */
export function planNetworks(input: PlanInput): NetworkState {
  const sandboxes = new Map<string, WantedSandbox>();
  const peersOf = groupBy(input.peers, (peer) => peer.networkId);
  const links = new LinkAddresses();
  const gateways = gatewaysOf(input.networks, input.locals);
  const users = withIpv6(input.users, input.networks);
  const answers = answerWays({ ...input, users }, peersOf);
  const ways = new Map(users.map((user) => [user, answers.get(user.id) ?? wayOut(user, gateways)]));
  const isUsed = (id: string) =>
    input.users.some(({ attachments }) => attachments.some(({ networkId }) => networkId === id));
  const gateways6 = ipv6GatewaysOf(input.networks, input.locals);
  const ways6 = new Map(users.map((user) => [user, ipv6WayOut(user, gateways6)]));
  const macvlans = new Set(input.locals.filter(({ macvlan }) => macvlan).map(({ id }) => id));
  /** The machine cannot lead its ports to containers that stand beside its interfaces. */
  const reachable = (all: ReadonlyMap<NetworkUser, WayOut | null>) =>
    new Map([...all].map(([user, way]) => [user, isOn(way, macvlans) ? null : way] as const));
  const portsOn = (id: string, mtu: number) =>
    [...ways].flatMap(([user, way]) => portOf(user, id, mtu, way, ways6.get(user) ?? null));

  const { bridges, gateway } = planLocals(input, { sandboxes, links, portsOn, isUsed });
  const needingUplinks = new Set(
    [...ways, ...ways6].flatMap(([{ containerId, hostPorts }, way]) =>
      way === null || (containerId === null && hostPorts.length === 0)
        ? []
        : [way.attachment.networkId],
    ),
  );
  for (const network of input.networks.toSorted((a, b) => a.vni - b.vni)) {
    const { id, mtu, vni, spec } = network;
    const peers = peersOf.get(id) ?? [];
    const bridge = bridgeOf(network, peers, input.nodeId);
    if (bridge === null) continue;
    if (!spec.ingress && !isUsed(id)) continue;
    const linkAddress = spec.internal ? null : links.take(vni);
    const remote = peers.filter((peer) => peer.nodeId !== input.nodeId);
    sandboxes.set(sandboxName(vni), {
      sandbox: sandboxName(vni),
      networkId: id,
      bridge,
      vxlan: {
        vni,
        local: input.isExternal ? "0.0.0.0" : input.localAddress,
        mtu,
        ...(isEncrypted(network)
          ? { port: encryptedPort(input.dataPathPort), encrypted: true }
          : { port: input.dataPathPort }),
      },
      uplink:
        linkAddress !== null && (spec.ingress || needingUplinks.has(id))
          ? overlayUplink(network, linkAddress, gateway, input.existing)
          : null,
      ports: portsOn(id, mtu),
      fdb: new Map(remote.map((peer) => [peer.mac, peer.nodeAddress])),
      neighbours: new Map(
        remote.flatMap(({ address, mac }) =>
          bothOf(network, address).map((one) => [one, mac] as const),
        ),
      ),
      services: servicesOn(network, peers, input.endpoints),
      ...(network.ipv6 !== undefined && {
        ipv6: `${network.ipv6.gateway}/${prefixOf(network.ipv6.subnet)}`,
      }),
    });
  }
  const ingress = input.networks.find(
    ({ spec, vni }) => spec.ingress && sandboxes.has(sandboxName(vni)),
  );
  const shared = withSharedAddresses(input.locals, sandboxes);
  const published = new Map<string, WantedPublication>();
  if (ingress !== undefined) {
    const sandbox = shared.get(ingress.id);
    const peers = peersOf.get(ingress.id) ?? [];
    publishIngress(published, input.nodeId, peers, input.endpoints, sandbox);
  }
  const onHost = new Set([...bridges.values()].map(({ networkId }) => networkId));
  const refused = publishHost(published, reachable(ways), reachable(ways6), shared, onHost);
  const here = input.networks.filter(({ vni }) => sandboxes.has(sandboxName(vni)));
  return { sandboxes, bridges, encryption: planEncryption(input, here), published, refused };
}

interface LocalsContext {
  /** Receives the networks that are in sandboxes. */
  readonly sandboxes: Map<string, WantedSandbox>;
  readonly links: LinkAddresses;
  readonly portsOn: (networkId: string, mtu: number) => readonly WantedPort[];
  readonly isUsed: (networkId: string) => boolean;
}

/** Plans the networks of this node. Returns the bridges on the host, and `docker_gwbridge` if it is among them. */
function planLocals(
  { existing, locals }: PlanInput,
  { isUsed, links, portsOn, sandboxes }: LocalsContext,
): { readonly bridges: NetworkState["bridges"]; readonly gateway: LocalNetwork | null } {
  const bridges = new Map<string, WantedHostBridge>();
  let gateway: LocalNetwork | null = null;
  const hasAny = (there: readonly string[] = [], ports: readonly WantedPort[]) => {
    const names = new Set(there);
    return ports.some(({ port }) => names.has(port));
  };
  for (const network of locals) {
    const { isolated, macvlan } = network;
    const address = links.take(network.number);
    const sandbox = localSandboxName(network);
    const ports = portsOn(network.id, network.mtu).map((port) => ({
      ...port,
      ...(isolated && { isolated: true as const }),
      ...(macvlan !== undefined && { macvlan }),
    }));
    const bridge = hostBridgeOf(network, ports);
    const inSandbox = existing?.sandboxes.find((one) => one.sandbox === sandbox)?.ports;
    const onHost = existing?.bridges.find(({ device }) => device === bridge.device)?.ports;
    const needsSandbox =
      macvlan !== undefined ||
      hasAny(inSandbox, ports) ||
      (network.overlapsHost && !hasAny(onHost, bridge.ports));
    if (!needsSandbox) {
      bridges.set(bridge.device, bridge);
      if (network.isGateway) gateway = network;
    } else if (isUsed(network.id)) {
      sandboxes.set(sandbox, localSandbox(network, address, ports));
    }
  }
  return { bridges, gateway };
}

/** The ingress sandbox is a port of `docker_gwbridge`. An existing point-to-point link stays, because replacing it would reset connections. */
function overlayUplink(
  network: Network,
  linkAddress: string,
  gateway: LocalNetwork | null,
  existing: ExistingLinks | undefined,
): WantedSandbox["uplink"] {
  const { spec, subnet, vni } = network;
  const link = { device: `${uplinkPrefix}${hexVni(vni)}`, subnet, masquerade: spec.ingress };
  const current = existing?.sandboxes.find(({ sandbox }) => sandbox === sandboxName(vni))?.uplink;
  const isPointToPoint = current != null && current.bridge === undefined;
  return spec.ingress && gateway !== null && !isPointToPoint && isDisjoint(gateway, network)
    ? { ...link, address: ingressAddressOn(gateway), bridge: gateway.bridgeName }
    : { ...link, address: linkAddress };
}

function isOn(way: WayOut | null, networkIds: ReadonlySet<string>): boolean {
  return way !== null && networkIds.has(way.attachment.networkId);
}

/** By task, the ways out of those that serve a port which shows the client's address. */
function answerWays(
  { endpoints, networks, nodeId, users }: PlanInput,
  peersOf: ReadonlyMap<string, readonly NetworkPeer[]>,
): ReadonlyMap<string, WayOut> {
  const found = new Map<string, WayOut>();
  const keeping = new Set(
    endpoints
      .filter(({ ingressPorts }) => ingressPorts.some((port) => port.clientAddress !== undefined))
      .map(({ key }) => key),
  );
  const ingress = networks.find(({ spec }) => spec.ingress);
  const peers = peersOf.get(ingress?.id ?? "") ?? [];
  const own = ownPeer(peers, nodeId);
  if (ingress === undefined || own === undefined || keeping.size === 0) return found;
  const tasks = new Set(
    peers.filter(({ serviceId }) => keeping.has(serviceId)).map(({ taskId }) => taskId),
  );
  for (const user of users) {
    const way = tasks.has(user.id) ? answerWay(user, ingress.id, own.address) : null;
    if (way !== null) found.set(user.id, way);
  }
  return found;
}

/** Sandboxes, by network, in whose subnets another one has addresses, too: users choose subnets on their node without asking the managers. */
function withSharedAddresses(
  locals: readonly LocalNetwork[],
  sandboxes: ReadonlyMap<string, WantedSandbox>,
): ReadonlyMap<string, string> {
  const own = new Set(locals.map(({ id }) => id));
  const blocks = [...sandboxes.values()].flatMap(({ networkId, sandbox, uplink }) => {
    const block = uplink === null ? undefined : parseCidr(uplink.subnet)?.block;
    return block === undefined ? [] : [{ networkId, sandbox, block }];
  });
  const found = new Map<string, string>();
  for (const one of blocks.filter(({ networkId }) => own.has(networkId))) {
    for (const other of blocks) {
      if (other === one || !overlaps(one.block, other.block)) continue;
      found.set(one.networkId, one.sandbox).set(other.networkId, other.sandbox);
    }
  }
  return found;
}

/** A network of this node alone has no paths and no services: it is a bridge with a way out, or has neither. */
function localSandbox(
  network: LocalNetwork,
  address: string,
  ports: readonly WantedPort[],
): WantedSandbox {
  const { gateway, ipv6, mtu, routed, subnet } = network;
  const common = {
    sandbox: localSandboxName(network),
    networkId: network.id,
    vxlan: null,
    ports,
    fdb: new Map(),
    neighbours: new Map(),
    services: new Map(),
  };
  if (network.macvlan !== undefined) return { ...common, bridge: null, uplink: null };
  const device = network.deviceName ?? localUplinkName(network);
  const uplink = { device, address, subnet, masquerade: false, ...(routed && { routed }) };
  return {
    ...common,
    bridge: { address: `${gateway}/${prefixOf(subnet)}`, mac: null, mtu },
    uplink: network.internal ? null : uplink,
    ...(ipv6 !== undefined && { ipv6: `${ipv6.gateway}/${prefixOf(ipv6.subnet)}` }),
  };
}

/** On the ingress network the bridge is the node itself, with its own address there; null before it has one. */
function bridgeOf(
  { spec, gateway, subnet, mtu }: Network,
  peers: readonly NetworkPeer[],
  nodeId: string,
): WantedSandbox["bridge"] | null {
  const prefix = prefixOf(subnet);
  if (!spec.ingress) return { address: `${gateway}/${prefix}`, mac: null, mtu };
  const own = ownPeer(peers, nodeId);
  return own === undefined ? null : { address: `${own.address}/${prefix}`, mac: own.mac, mtu };
}

/** The node itself on the ingress network; undefined before it has an address there. */
function ownPeer(peers: readonly NetworkPeer[], nodeId: string): NetworkPeer | undefined {
  return peers.find((peer) => peer.taskId === "" && peer.nodeId === nodeId);
}

/** An address and, where the network has IPv6, the one that goes with it. */
function bothOf(network: Network, address: string): readonly string[] {
  const ipv6 = ipv6On(network, address);
  return ipv6 === undefined ? [address] : [address, ipv6.address];
}

function servicesOn(
  network: Network,
  peers: readonly NetworkPeer[],
  endpoints: readonly ServiceEndpoint[],
): WantedSandbox["services"] {
  const services = new Map<string, readonly string[]>();
  const serving = backendsByService(peers);
  for (const { key, virtualAddresses } of endpoints) {
    for (const item of virtualAddresses) {
      if (item.networkId !== network.id) continue;
      const backends = (serving.get(key) ?? []).map((peer) =>
        peer.ipv6Disabled ? [peer.address] : bothOf(network, peer.address),
      );
      for (const [at, address] of bothOf(network, item.address).entries()) {
        services.set(address, backends.flatMap((both) => both[at] ?? []).sort());
      }
    }
  }
  return services;
}

function portOf(
  user: NetworkUser,
  networkId: string,
  mtu: number,
  way: WayOut | null,
  way6: WayOut | null,
): readonly WantedPort[] {
  const at = user.attachments.findIndex((item) => item.networkId === networkId);
  const attachment = user.attachments[at];
  if (user.containerId === null || attachment === undefined) return [];
  return [
    {
      port: portName(user.containerId),
      containerId: user.containerId,
      name: attachment.interfaceName ?? `eth${at}`,
      address: `${attachment.address}/${attachment.prefixLength}`,
      mac: attachment.mac,
      mtu,
      gateway: way?.attachment === attachment ? way.gateway : null,
      ...(attachment.linkLocal && { linkLocal: attachment.linkLocal.map((one) => `${one}/16`) }),
      ...(attachment.sysctls && { sysctls: attachment.sysctls }),
      ...(attachment.ipv6 !== undefined && {
        ipv6: {
          address: `${attachment.ipv6.address}/${attachment.ipv6.prefixLength}`,
          gateway: way6?.attachment === attachment ? way6.gateway : null,
        },
      }),
    },
  ];
}

/** Link-local addresses by VNI, and by the number of a local network, which is below them all; two that fall on one address get neighbouring ones. */
class LinkAddresses {
  readonly #taken = new Set<number>();

  take(number: number): string {
    let offset = number % linkAddresses;
    while (this.#taken.has(offset)) offset = (offset + 1) % linkAddresses;
    this.#taken.add(offset);
    const first = parseIpv4(firstLinkAddress);
    assert(first !== null, "the first link address is one");
    return formatIpv4(first + offset);
  }
}

function localName(number: number): string {
  return `local${number === 0 ? "" : number}`;
}

function hexVni(vni: number): string {
  return vni.toString(16).padStart(6, "0");
}
