/** The network that this node has for itself: docker's `bridge`, with a subnet that nothing else here uses. */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { readChecked, writeChecked } from "../../io/files/checked-json.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import { formatCidr, formatIpv4, overlaps, parseCidr } from "../../lib/ipv4.ts";
import type { Log } from "../../lib/log.ts";
import { defaultGateway, firstFreeSubnet } from "../plan/addresses.ts";
import {
  bridgeNameOf,
  freeBridgeName,
  type MachineNetworks,
  overlapsHost,
} from "../plan/host-bridges.ts";
import { blockOf, planIpv6, subnetOfNumber } from "../plan/ipv6.ts";
import type { LocalNetwork } from "../plan/local-network.ts";
import { localUplinkName } from "../plan/plan.ts";

export interface BridgeSettings {
  /** From `bip` and `fixed-cidr`. Null: the subnet comes from the address pools. */
  readonly ipv4: {
    readonly subnet: string;
    readonly gateway: string;
    readonly addressRange: string | null;
  } | null;
  /** Null: IPv6 is disabled. A null subnet is chosen by the daemon. */
  readonly ipv6: { readonly subnet: string | null } | null;
  readonly mtu: number;
  /** True if `icc` is false. */
  readonly isolated: boolean;
  /** The host address of published ports that specify none. Null: all addresses. */
  readonly portAddress: string | null;
}

export const defaultBridgeSettings: BridgeSettings = {
  ipv4: null,
  ipv6: null,
  mtu: 1500,
  isolated: false,
  portAddress: null,
};

export interface AddressPool {
  /** CIDR. */
  readonly base: string;
  /** Prefix length of the subnets cut from it. */
  readonly size: number;
}

/** Tried in this order, as docker does; `--default-address-pool` takes their place. */
export const defaultPools: readonly AddressPool[] = [
  ...Array.from({ length: 15 }, (_, at) => ({ base: `172.${17 + at}.0.0/16`, size: 16 })),
  { base: "192.168.0.0/16", size: 20 },
];

/** Id of a network that exists on this node alone. */
export function localNetworkId(engineId: string, name: string): string {
  return createHash("sha256").update(`${engineId}/${name}`).digest("hex");
}

export interface BridgeOptions {
  readonly dataRoot: string;
  readonly engineId: string;
  readonly machine: MachineNetworks;
  /** The bridges of this daemon that have containers. */
  readonly busyBridges?: readonly string[];
  readonly bootId: string;
  /** Subnets of the user-defined networks of this node. */
  readonly otherSubnets: readonly string[];
  /** Their IPv6 subnets, by network name. */
  readonly otherIpv6Subnets?: ReadonlyMap<string, string>;
  readonly settings?: BridgeSettings;
  readonly pools: readonly AddressPool[];
  readonly log: Log;
}

/** The properties of the default bridge network that cannot change while containers are connected. */
type Layout = Pick<
  LocalNetwork,
  "subnet" | "gateway" | "addressRange" | "mtu" | "ipv6" | "isolated"
>;

/** The content of local-network.json. Earlier releases wrote only `subnet` and `bootId`. */
interface SavedBridge extends Partial<Layout> {
  readonly bootId?: string;
  /** True if the subnet came from `bip` or `fixed-cidr`. */
  readonly isConfigured?: boolean;
}

export interface DefaultBridge extends LocalNetwork {
  /** Warnings for `docker info`. */
  readonly warnings: readonly string[];
}

const deferredWarning =
  "The default bridge network keeps its previous settings, because containers are connected to it. To apply the changed settings (bip, fixed-cidr, ipv6, fixed-cidr-v6, mtu, icc), stop these containers and restart the daemon.";

/** Opens the default bridge network. Its layout never changes while containers are connected. */
export async function openLocalNetwork(options: BridgeOptions): Promise<DefaultBridge> {
  const { bootId, dataRoot, engineId, log, machine, settings = defaultBridgeSettings } = options;
  const path = join(dataRoot, "local-network.json");
  const saved = ((await readChecked(path)) ?? {}) as SavedBridge;
  if (saved.subnet !== undefined && parseCidr(saved.subnet) === null) {
    throw failure("internal", `reading ${path}: "${saved.subnet}" is no subnet`);
  }
  const id = localNetworkId(engineId, "bridge");
  const bridgeName = freeBridgeName(["docker0", "shoal0"], bridgeNameOf(id), machine);
  const isInUse =
    options.busyBridges?.includes(bridgeName) ||
    machine.interfaces.includes(localUplinkName({ number: 0 }));
  const current = isInUse ? savedLayout(saved) : null;
  const ipv4 = settings.ipv4 ?? ipv4Of(pooledSubnet(options, saved, isInUse));
  // A network that is running with this subnet is not refused because of a route that was added later.
  if (settings.ipv4 !== null && ipv4.subnet !== current?.subnet)
    refuseOverlap(ipv4.subnet, options);
  const wanted: Layout = {
    ...ipv4,
    mtu: settings.mtu,
    isolated: settings.isolated,
    ...ipv6Of(ipv4, settings, options),
  };
  const layout = current ?? wanted;
  const isDeferred = !isDeepStrictEqual(layout, wanted);
  if (isDeferred) log.warn({ current, wanted }, deferredWarning);
  const isConfigured = isDeferred ? saved.isConfigured === true : settings.ipv4 !== null;
  const next: SavedBridge = { ...layout, bootId, isConfigured };
  if (!isDeepStrictEqual(next, saved)) await writeChecked(path, next);
  return {
    id,
    name: "bridge",
    number: 0,
    bridgeName,
    ...(overlapsHost(layout.subnet, machine) && { overlapsHost: true }),
    ...layout,
    reservedAddresses: [],
    isStatic: false,
    internal: false,
    portAddress: settings.portAddress,
    warnings: isDeferred ? [`WARNING: ${deferredWarning}`] : [],
  };
}

type Ipv4Layout = NonNullable<BridgeSettings["ipv4"]>;

function ipv4Of(subnet: string): Ipv4Layout {
  return { subnet, gateway: formatIpv4(defaultGateway(blockOf(subnet))), addressRange: null };
}

function savedLayout({
  addressRange,
  gateway,
  ipv6,
  isolated,
  mtu,
  subnet,
}: SavedBridge): Layout | null {
  if (subnet === undefined) return null;
  return {
    subnet,
    gateway: gateway ?? ipv4Of(subnet).gateway,
    addressRange: addressRange ?? null,
    isolated: isolated ?? false,
    mtu: mtu ?? defaultBridgeSettings.mtu,
    ...(ipv6 !== undefined && { ipv6 }),
  };
}

/**
 * Returns a subnet from the address pools. The previous one is replaced when the host has got a route into it or, as with dockerd,
 * at the first start after a reboot when the pools no longer contain it.
 */
function pooledSubnet(options: BridgeOptions, saved: SavedBridge, isInUse: boolean): string {
  const { bootId, log, machine, otherSubnets, pools } = options;
  const known = saved.isConfigured ? null : (saved.subnet ?? null);
  const stays =
    known !== null && (isInUse || (saved.bootId === bootId && !overlapsAny(known, machine.routes)));
  // A name server in the previous subnet can be a container, or listen on the gateway.
  const servers = (machine.nameServers ?? [])
    .map((address) => `${address}/32`)
    .filter((server) => known === null || !overlapsAny(known, [server]));
  if (!stays) return chooseSubnet(known, [...machine.routes, ...otherSubnets, ...servers], pools);
  const bases = pools.map(({ base }) => base);
  if (!overlapsAny(known, bases)) {
    log.warn(
      { subnet: known },
      "the default bridge network keeps its subnet, which is outside the address pools, until the host reboots",
    );
  }
  return known;
}

/** A wider route, such as that of a VPN, is no conflict: the bridge's route is more specific. */
function refuseOverlap(subnet: string, { machine, otherSubnets }: BridgeOptions): void {
  const { prefixLength } = blockOf(subnet);
  const network = otherSubnets.find((other) => overlapsAny(subnet, [other]));
  const route = machine.routes.find(
    (other) => overlapsAny(subnet, [other]) && blockOf(other).prefixLength >= prefixLength,
  );
  if (network === undefined && route === undefined) return;
  const conflict =
    network === undefined
      ? `the host's route to ${route}; choose another subnet, or remove the route if it belongs to an unused docker0`
      : `the subnet ${network} of a user-defined network; choose another subnet, or start without the setting and remove that network`;
  throw failure("invalid", `the subnet ${subnet} of bip or fixed-cidr overlaps ${conflict}`);
}

function ipv6Of(
  { gateway, subnet }: Ipv4Layout,
  settings: BridgeSettings,
  { otherIpv6Subnets = new Map() }: BridgeOptions,
): Pick<Layout, "ipv6"> {
  if (settings.ipv6 === null) return {};
  const ipv6 = planIpv6(
    "bridge",
    { subnet: settings.ipv6.subnet, gateway: null },
    { block: blockOf(subnet), gateway },
    subnetOfNumber(0),
    otherIpv6Subnets,
  );
  if (ipv6 instanceof ShoalError) throw failure("invalid", `fixed-cidr-v6: ${ipv6.message}`);
  return { ipv6 };
}

function overlapsAny(subnet: string, others: readonly string[]): boolean {
  const block = parseCidr(subnet)?.block;
  const blocks = others.flatMap((other) => parseCidr(other)?.block ?? []);
  return block !== undefined && blocks.some((other) => overlaps(other, block));
}

/** The subnet of before if it is still free and of these pools, else the first free one. Throws when there is none. */
export function chooseSubnet(
  known: string | null,
  routes: readonly string[],
  pools: readonly AddressPool[] = defaultPools,
): string {
  const used = routes.flatMap((route) => parseCidr(route)?.block ?? []);
  const before = known === null ? null : (parseCidr(known)?.block ?? null);
  const candidates = pools.flatMap(({ base, size }) => {
    const pool = parseCidr(base)?.block;
    return pool === undefined ? [] : [{ pool, size }];
  });
  const stays =
    before !== null &&
    !used.some((other) => overlaps(other, before)) &&
    candidates.some(({ pool, size }) => before.prefixLength === size && overlaps(pool, before));
  if (stays) return formatCidr(before);
  for (const { pool, size } of candidates) {
    const free = firstFreeSubnet([pool], size, used);
    if (free !== null) return formatCidr(free);
  }
  throw failure(
    "failed-precondition",
    `no subnet is left for the network "bridge": this machine has routes into each of ${pools[0]?.base} to ${pools.at(-1)?.base}; take one away, or name another pool with --default-address-pool`,
  );
}
