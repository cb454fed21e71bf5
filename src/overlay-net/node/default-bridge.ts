/**
 * Sets up the node's default `bridge` network, with a subnet that nothing else on the host uses.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { formatCidr, formatIpv4, overlaps, parseCidr } from "../../lib/ipv4.ts";
import type { Log } from "../../lib/log.ts";
import { defaultGateway, firstFreeSubnet } from "../plan/addresses.ts";
import {
  type BridgeSettings,
  defaultBridgeSettings,
  externalBridgeWarnings,
  fitBridgeSettings,
  noBridge,
} from "../plan/bridge-settings.ts";
import { isWithin, reserveKnownAddresses } from "../plan/external-bridge.ts";
import {
  chooseBridgeName,
  defaultBridgeName,
  findExternalBridge,
  type HostNetworkInfo,
  overlapsHost,
} from "../plan/host-bridges.ts";
import { chooseLocalIpv6Subnet, planIpv6, requireSubnet } from "../plan/ipv6.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import { localUplinkName } from "../plan/plan.ts";

export interface AddressPool {
  /** The pool's address range in CIDR notation. */
  readonly base: string;
  /** The prefix length of the subnets that are allocated from the pool. */
  readonly size: number;
}

/**
 * The default pools, tried in the same order as in Docker. `--default-address-pool` replaces them.
 */
export const defaultPools: readonly AddressPool[] = [
  ...Array.from({ length: 15 }, (_, index) => ({ base: `172.${17 + index}.0.0/16`, size: 16 })),
  { base: "192.168.0.0/16", size: 20 },
];

/** Adds the default pools unless an IPv4 pool is configured. */
export function withDefaultPools(configured: readonly AddressPool[]): readonly AddressPool[] {
  return configured.some(isIpv4Pool) ? configured : [...defaultPools, ...configured];
}

function isIpv4Pool({ base }: AddressPool): boolean {
  return parseCidr(base) !== null;
}

/** Derives the ID of a node-local network. */
export function localNetworkId(engineId: string, name: string): string {
  return createHash("sha256").update(`${engineId}/${name}`).digest("hex");
}

export interface BridgeOptions {
  readonly dataRoot: string;
  readonly engineId: string;
  readonly machine: HostNetworkInfo;
  /** The bridges of this daemon that have containers. */
  readonly busyBridges?: readonly string[];
  readonly bootId: string;
  /** The subnets of this node's user-defined networks. */
  readonly otherSubnets: readonly string[];
  /** The IPv6 subnets of this node's user-defined networks, keyed by network name. */
  readonly otherIpv6Subnets?: ReadonlyMap<string, string>;
  /** The names of this node's user-defined networks, keyed by the bridge name that they request. */
  readonly otherBridges?: ReadonlyMap<string, string>;
  readonly settings?: BridgeSettings;
  readonly pools: readonly AddressPool[];
  readonly log: Log;
}

/** The properties of the default bridge network that cannot change while containers are connected. */
type Layout = Pick<
  LocalNetwork,
  "subnet" | "gateway" | "addressRange" | "mtu" | "ipv6" | "isolated" | "routers"
> & {
  /** The operator's bridge. Absent if Shoal creates the bridge. */
  readonly device?: string;
};

/** The content of local-network.json. Earlier releases wrote only `subnet` and `bootId`. */
interface SavedBridge extends Partial<Layout> {
  readonly bootId?: string;
  /** True if the subnet came from `bridge`, `bip` or `fixed-cidr`. */
  readonly isConfigured?: boolean;
}

export interface DefaultBridge extends LocalNetwork {
  /** Warnings for `docker info`. */
  readonly warnings: readonly string[];
}

/** The number of routes, name servers and networks that an error names. */
const causesMax = 5;
const deferredWarning =
  "The default bridge network keeps its previous settings, because containers are connected to it. To apply the changed settings (bridge, bip, bip6, fixed-cidr, fixed-cidr-v6, default-gateway, default-gateway-v6, ipv6, mtu, icc), stop these containers and restart the daemon.";

/**
 * Opens the default bridge network, or returns null if it is disabled. Its layout never changes
 * while containers are connected.
 */
export async function openDefaultBridge(options: BridgeOptions): Promise<DefaultBridge | null> {
  const {
    bootId,
    dataRoot,
    engineId,
    log,
    machine: hostNetwork,
    settings: configured = defaultBridgeSettings,
  } = options;
  const path = join(dataRoot, "local-network.json");
  const saved = ((await readChecked(path)) ?? {}) as SavedBridge;
  if (saved.subnet !== undefined && parseCidr(saved.subnet) === null) {
    throw failure("internal", `reading ${path}: "${saved.subnet}" is not a valid subnet`);
  }
  const id = localNetworkId(engineId, "bridge");
  const ownName = chooseBridgeName(["docker0", "shoal0"], defaultBridgeName(id), hostNetwork);
  const isInUse =
    options.busyBridges?.includes(saved.device ?? ownName) ||
    hostNetwork.interfaces.includes(localUplinkName({ number: 0 }));
  const current = isInUse ? savedLayout(saved) : null;
  const settings =
    configured.device === noBridge ? null : fitBridgeSettings(configured, hostNetwork);
  const desiredLayout = settings && planLayout(settings, options, saved, current);
  const isDeferred =
    current !== null && (desiredLayout === null || !isSameLayout(current, desiredLayout));
  if (isDeferred) log.warn({ current, wanted: desiredLayout }, deferredWarning);
  const layout = isDeferred ? current : desiredLayout;
  const isConfigured = isDeferred ? saved.isConfigured === true : Boolean(settings?.ipv4);
  const updated: SavedBridge = { ...layout, bootId, isConfigured };
  if (!isDeepStrictEqual(updated, saved)) await writeChecked(path, updated);
  if (layout === null) return null;
  const { device, ...addressing } = layout;
  const network: LocalNetwork = {
    id,
    name: "bridge",
    number: 0,
    bridgeName: device ?? ownName,
    ...(device !== undefined && { external: true }),
    ...(device === undefined && overlapsHost(layout.subnet, hostNetwork) && { overlapsHost: true }),
    ...addressing,
    reservedAddresses: [],
    isStatic: false,
    internal: false,
    portAddress: configured.portAddress,
  };
  const bridge = findExternalBridge(hostNetwork, device);
  const warnings = [
    ...(isDeferred ? [deferredWarning] : []),
    ...(bridge ? externalBridgeWarnings(network, bridge) : []),
  ];
  return {
    ...reserveKnownAddresses(network, bridge),
    warnings: warnings.map((text) => `WARNING: ${text}`),
  };
}

/** Returns the layout that the settings ask for. `current` is the one that containers use. */
function planLayout(
  settings: BridgeSettings,
  options: BridgeOptions,
  saved: SavedBridge,
  current: Layout | null,
): Layout {
  const { device, isolated, mtu, routers } = settings;
  const otherNetwork = options.otherBridges?.get(device ?? "");
  if (otherNetwork !== undefined) {
    throw failure(
      "invalid",
      `invalid bridge "${device}": the network ${otherNetwork} uses it; start without the setting and remove that network`,
    );
  }
  const ipv4 =
    settings.ipv4 ?? defaultIpv4Layout(selectPoolSubnet(options, saved, current !== null));
  // Do not reject the subnet of a running network because of a route that was added later.
  if (settings.ipv4 !== null && ipv4.subnet !== current?.subnet)
    checkNoOverlap(ipv4.subnet, device, options);
  const ipv6Layout = planIpv6Layout(ipv4, settings, options, saved);
  checkRouter("default-gateway", routers?.ipv4, ipv4.subnet);
  checkRouter("default-gateway-v6", routers?.ipv6, ipv6Layout.ipv6?.subnet);
  return {
    ...ipv4,
    ...ipv6Layout,
    mtu,
    isolated,
    ...(routers && { routers }),
    ...(device !== null && { device }),
  };
}

function checkRouter(key: string, address: string | undefined, subnet: string | undefined): void {
  if (address === undefined || subnet === undefined || isWithin(address, subnet)) return;
  throw failure(
    "invalid",
    `invalid ${key} "${address}": it must be within ${subnet}, the subnet of the default bridge network`,
  );
}

/** A range that covers the whole subnet is the same as no range. */
function isSameLayout(first: Layout, second: Layout): boolean {
  const withRanges = ({ addressRange, ipv6, ...layout }: Layout) => ({
    ...layout,
    addressRange: addressRange ?? layout.subnet,
    ipv6: ipv6 && { range: ipv6.subnet, ...ipv6 },
  });
  return isDeepStrictEqual(withRanges(first), withRanges(second));
}

type Ipv4Layout = NonNullable<BridgeSettings["ipv4"]>;

function defaultIpv4Layout(subnet: string): Ipv4Layout {
  return { subnet, gateway: formatIpv4(defaultGateway(requireSubnet(subnet))), addressRange: null };
}

function savedLayout({
  addressRange,
  device,
  gateway,
  ipv6,
  isolated,
  mtu,
  routers,
  subnet,
}: SavedBridge): Layout | null {
  if (subnet === undefined) return null;
  return {
    subnet,
    gateway: gateway ?? defaultIpv4Layout(subnet).gateway,
    addressRange: addressRange ?? null,
    isolated: isolated ?? false,
    mtu: mtu ?? defaultBridgeSettings.mtu,
    ...(ipv6 !== undefined && { ipv6 }),
    ...(routers !== undefined && { routers }),
    ...(device !== undefined && { device }),
  };
}

/**
 * Returns a subnet from the address pools. The previous subnet is replaced if the host now has a
 * route into it. As in dockerd, it is also replaced at the first start after a reboot if the pools
 * no longer contain it.
 */
function selectPoolSubnet(options: BridgeOptions, saved: SavedBridge, isInUse: boolean): string {
  const { bootId, log, machine: hostNetwork, otherSubnets, pools } = options;
  const previousSubnet = saved.isConfigured ? null : (saved.subnet ?? null);
  const keepsPrevious =
    previousSubnet !== null &&
    (isInUse || (saved.bootId === bootId && !overlapsAny(previousSubnet, hostNetwork.routes)));
  // Ignore name servers in the previous subnet, because they may run in a container or listen on
  // the gateway.
  const nameServers = (hostNetwork.nameServers ?? []).filter(
    (server) => previousSubnet === null || !overlapsAny(previousSubnet, [`${server}/32`]),
  );
  if (!keepsPrevious) {
    return chooseSubnet(previousSubnet, hostNetwork.routes, pools, { nameServers, otherSubnets });
  }
  const bases = pools.map(({ base }) => base);
  if (!overlapsAny(previousSubnet, bases)) {
    log.warn(
      { subnet: previousSubnet },
      "the default bridge network keeps its subnet, which is outside the address pools, until the host reboots",
    );
  }
  return previousSubnet;
}

/**
 * Throws if the subnet overlaps a user-defined network or a host route. A wider route, such as a
 * VPN's, is not a conflict because the bridge's route is more specific. The operator's bridge
 * `device` has its route already.
 */
function checkNoOverlap(
  subnet: string,
  device: string | null,
  { machine: hostNetwork, otherSubnets }: BridgeOptions,
): void {
  const { prefixLength } = requireSubnet(subnet);
  const network = otherSubnets.find((other) => overlapsAny(subnet, [other]));
  const route = (device === null ? hostNetwork.routes : []).find(
    (other) => overlapsAny(subnet, [other]) && requireSubnet(other).prefixLength >= prefixLength,
  );
  if (network === undefined && route === undefined) return;
  const conflict =
    network === undefined
      ? `the host's route to ${route}; choose another subnet, or remove the route if it belongs to an unused docker0`
      : `the subnet ${network} of a user-defined network; choose another subnet, or start without the setting and remove that network`;
  const source = device === null ? "bip or fixed-cidr" : `the bridge ${device}`;
  throw failure("invalid", `the subnet ${subnet} of ${source} overlaps ${conflict}`);
}

function planIpv6Layout(
  { gateway, subnet }: Ipv4Layout,
  settings: BridgeSettings,
  { otherIpv6Subnets = new Map(), pools }: BridgeOptions,
  saved: SavedBridge,
): Pick<Layout, "ipv6"> {
  if (settings.ipv6 === null) return {};
  const chosen =
    settings.ipv6.subnet ??
    chooseLocalIpv6Subnet(0, pools, [...otherIpv6Subnets.values()], saved.ipv6?.subnet);
  if (chosen instanceof ShoalError) throw chosen;
  const ipv6 = planIpv6(
    "bridge",
    settings.ipv6,
    { block: requireSubnet(subnet), gateway },
    chosen,
    otherIpv6Subnets,
  );
  if (ipv6 instanceof ShoalError)
    throw failure("invalid", `bip6 or fixed-cidr-v6: ${ipv6.message}`);
  return { ipv6 };
}

function overlapsAny(subnet: string, others: readonly string[]): boolean {
  const block = parseCidr(subnet)?.block;
  const blocks = others.flatMap((other) => parseCidr(other)?.block ?? []);
  return block !== undefined && blocks.some((other) => overlaps(other, block));
}

/**
 * Returns the previous subnet if it is still free and within the pools, or else the first free
 * subnet. Throws if none is free.
 */
export function chooseSubnet(
  previousSubnet: string | null,
  routes: readonly string[],
  pools: readonly AddressPool[] = defaultPools,
  {
    nameServers = [],
    otherSubnets = [],
  }: Partial<Record<"nameServers" | "otherSubnets", readonly string[]>> = {},
): string {
  const obstacles = [
    ...routes.map((range) => ({ range, name: `the host's route to ${range}` })),
    ...nameServers.map((server) => ({ range: `${server}/32`, name: `the name server ${server}` })),
    ...otherSubnets.map((range) => ({ range, name: `the network with the subnet ${range}` })),
  ];
  const used = obstacles.flatMap(({ range }) => parseCidr(range)?.block ?? []);
  const previousBlock = previousSubnet === null ? null : (parseCidr(previousSubnet)?.block ?? null);
  const candidates = pools.flatMap(({ base, size }) => {
    const pool = parseCidr(base)?.block;
    return pool === undefined ? [] : [{ pool, size }];
  });
  const keepsPrevious =
    previousBlock !== null &&
    !used.some((other) => overlaps(other, previousBlock)) &&
    candidates.some(
      ({ pool, size }) => previousBlock.prefixLength === size && overlaps(pool, previousBlock),
    );
  if (keepsPrevious) return formatCidr(previousBlock);
  for (const { pool, size } of candidates) {
    const free = firstFreeSubnet([pool], size, used);
    if (free !== null) return formatCidr(free);
  }
  const bases = pools.filter(isIpv4Pool).map(({ base }) => base);
  const causes = obstacles.filter(({ range }) => overlapsAny(range, bases)).map(({ name }) => name);
  const listed = causes.length > causesMax ? [...causes.slice(0, causesMax), "others"] : causes;
  const where =
    bases.length === 1 ? `the pool ${bases[0]}` : `the pools from ${bases[0]} to ${bases.at(-1)}`;
  throw failure(
    "failed-precondition",
    `no subnet is left for the network "bridge": every subnet of ${where} overlaps ${listed.join(" or ")}; specify another pool or a larger size with --default-address-pool`,
  );
}
