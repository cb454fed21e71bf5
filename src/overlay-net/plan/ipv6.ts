/**
 * Plans IPv6 for dual-stack networks. Each IPv4 address maps to the IPv6 address at the same offset
 * in the IPv6 subnet, so one allocation yields both.
 */
import { assert } from "../../lib/assert.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import { blockSize, type Cidr, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import {
  blockSize6,
  contains6,
  firstFreeSubnet6,
  formatCidr6,
  formatIpv6,
  overlaps6,
  parseCidr6,
  parseIpv6,
} from "../../lib/ipv6.ts";

export interface Ipv6Subnet {
  /** The subnet in CIDR notation. */
  readonly subnet: string;
  readonly gateway: string;
  /**
   * The range that addresses are allocated from, in CIDR notation. If absent, the whole subnet is
   * used.
   */
  readonly range?: string;
}
/** The IPv6 settings that a user requested. */
export interface Ipv6Request {
  /** The requested subnet, or null to choose one automatically. */
  readonly subnet: string | null;
  readonly gateway: string | null;
  readonly range?: string;
}
/** The unique local address (ULA) prefix of automatically chosen subnets. */
const defaultUlaPrefix = "fd73:686f:616c";

/** Returns the default IPv6 subnet of the node-local network with this number. */
export function localIpv6Subnet(number: number): string {
  return `${defaultUlaPrefix}:${number.toString(16)}::/64`;
}

/**
 * Returns the IPv6 subnet of a node-local network that requests none: `previous` if it is still a
 * free subnet of the IPv6 pools, or else their first free subnet. Without IPv6 pools, it is the
 * default subnet for the network's number.
 */
export function chooseLocalIpv6Subnet(
  number: number,
  pools: readonly { readonly base: string; readonly size: number }[],
  usedSubnets: readonly string[],
  previous = "",
): string | ShoalError {
  const ipv6Pools = pools.flatMap(({ base, size }) => {
    const pool = parseCidr6(base)?.block;
    return pool === undefined ? [] : [{ pool, size }];
  });
  if (ipv6Pools.length === 0) return localIpv6Subnet(number);
  const used = usedSubnets.flatMap((subnet) => parseCidr6(subnet)?.block ?? []);
  const kept = parseCidr6(previous)?.block;
  const keptPools = ipv6Pools.flatMap(({ pool, size }) =>
    kept?.prefixLength === size && contains6(pool, kept.base) ? [{ pool: kept, size }] : [],
  );
  for (const { pool, size } of [...keptPools, ...ipv6Pools]) {
    const free = firstFreeSubnet6(pool, size, used);
    if (free !== null) return formatCidr6(free);
  }
  return failure("invalid", "all predefined IPv6 address pools have been fully subnetted");
}

/** Returns the default IPv6 subnet of the swarm network with this VNI. */
export function overlayIpv6Subnet(vni: number): string {
  const [high, low] = [Math.floor(vni / 0x1_0000), vni % 0x1_0000];
  return `${defaultUlaPrefix}:ffff:${high.toString(16)}:${low.toString(16)}::/96`;
}

/**
 * Returns the IPv6 subnet of a new network, or an error. `defaultSubnet` is used if none was
 * requested. `existingSubnets` maps the names of existing networks to their subnets.
 */
export function planIpv6(
  name: string,
  { gateway, range, subnet: requested }: Ipv6Request,
  ipv4: { readonly block: Cidr; readonly gateway: string },
  defaultSubnet: string,
  existingSubnets: ReadonlyMap<string, string>,
): Ipv6Subnet | ShoalError {
  const text = requested ?? defaultSubnet;
  const parsed = parseCidr6(text);
  const invalidSubnet = (reason: string): ShoalError =>
    failure("invalid", `network ${name}: invalid subnet ${text}: ${reason}`);
  if (parsed === null) return invalidSubnet("expected an IPv6 subnet such as fd00::/64");
  const { address, block } = parsed;
  if (address !== block.base) return invalidSubnet(`it should be ${formatCidr6(block)}`);
  const pool = range === undefined ? block : parseCidr6(range)?.block;
  if (
    pool === undefined ||
    !contains6(block, pool.base) ||
    pool.prefixLength < block.prefixLength
  ) {
    return invalidSubnet(`it doesn't contain the ip-range ${range}`);
  }
  if (blockSize6(pool) < BigInt(blockSize(ipv4.block))) {
    return invalidSubnet(
      `${range === undefined ? "it" : "its ip-range"} has fewer addresses than the network's IPv4 subnet, a /${ipv4.block.prefixLength}; use a /64`,
    );
  }
  for (const [otherName, otherSubnet] of existingSubnets) {
    const otherCidr = parseCidr6(otherSubnet);
    if (otherCidr === null || !overlaps6(otherCidr.block, block)) continue;
    return failure(
      "forbidden",
      `network ${name}: invalid pool request: Pool overlaps with other one on this address space: ${text} overlaps ${otherSubnet} of network ${otherName}; choose another subnet`,
    );
  }
  const gatewayAddress =
    gateway === null ? pool.base + offsetInSubnet(ipv4.block, ipv4.gateway) : parseIpv6(gateway);
  if (
    gatewayAddress === null ||
    !contains6(block, gatewayAddress) ||
    gatewayAddress === block.base
  ) {
    return invalidSubnet(`the gateway ${gateway} is not one of its host addresses`);
  }
  return {
    subnet: formatCidr6(block),
    gateway: formatIpv6(gatewayAddress),
    ...(range !== undefined && { range: formatCidr6(pool) }),
  };
}

/**
 * Returns the IPv6 address for an IPv4 address on this network, or undefined if the network has no
 * IPv6.
 */
export function deriveIpv6Address(
  { ipv6, subnet }: { readonly ipv6?: Ipv6Subnet; readonly subnet: string },
  address: string,
): { readonly address: string; readonly prefixLength: number } | undefined {
  if (ipv6 === undefined) return undefined;
  return {
    address: mapToIpv6(ipv6, requireSubnet(subnet), address),
    prefixLength: Number(ipv6.subnet.split("/")[1]),
  };
}

/**
 * Maps an IPv4 address to its IPv6 address. If that would be the IPv6 gateway, the offset of the
 * IPv4 broadcast address is used instead.
 */
export function mapToIpv6(ipv6: Ipv6Subnet, ipv4: Cidr, address: string): string {
  const first = firstAddress(ipv6);
  const mapped = formatIpv6(first + offsetInSubnet(ipv4, address));
  return mapped === ipv6.gateway ? formatIpv6(first + BigInt(blockSize(ipv4) - 1)) : mapped;
}

/** Maps an IPv6 address back to its IPv4 address. Returns null if it has none. */
export function mapToIpv4(ipv6: Ipv6Subnet, ipv4: Cidr, address: string): number | null {
  const [first, last] = [firstAddress(ipv6), BigInt(blockSize(ipv4) - 1)];
  const value = parseIpv6(parseIpv6(address) === first + last ? ipv6.gateway : address);
  if (value === null) return null;
  const offset = value - first;
  return offset >= 0n && offset <= last ? ipv4.base + Number(offset) : null;
}

function firstAddress({ range, subnet }: Ipv6Subnet): bigint {
  const block = parseCidr6(range ?? subnet)?.block;
  assert(block !== undefined, `${range ?? subnet} is a valid IPv6 subnet`);
  return block.base;
}

function offsetInSubnet(ipv4: Cidr, address: string): bigint {
  const value = parseIpv4(address);
  assert(value !== null, `${address} is a valid IPv4 address`);
  return BigInt(value - ipv4.base);
}

/** Returns Docker's error message if a container cannot request this address, or null if it can. */
export function ipv6Problem(ipv6: Ipv6Subnet | undefined, address: string): string | null {
  const value = parseIpv6(address);
  const block = ipv6 === undefined ? undefined : parseCidr6(ipv6.subnet)?.block;
  const isInside = block !== undefined && value !== null && contains6(block, value);
  return isInside ? null : `no configured subnet or ip-range contain the IP address ${address}`;
}

/** Parses a network's IPv4 subnet, which must already have been validated. */
export function requireSubnet(subnet: string): Cidr {
  const parsed = parseCidr(subnet);
  assert(parsed !== null, `${subnet} is a valid IPv4 subnet`);
  return parsed.block;
}
