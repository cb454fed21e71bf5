/** IPv6 of a network beside its IPv4. Each address has its counterpart at the same place of the other subnet, so that one search gives both. */
import { assert } from "../../lib/assert.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import { blockSize, type Cidr, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import {
  blockSize6,
  contains6,
  formatCidr6,
  formatIpv6,
  overlaps6,
  parseCidr6,
  parseIpv6,
} from "../../lib/ipv6.ts";

export interface Ipv6Subnet {
  /** CIDR. */
  readonly subnet: string;
  readonly gateway: string;
  /** CIDR of the part that addresses are given from. Absent: the whole subnet. */
  readonly range?: string;
}
/** IPv6 as a user asks for it. */
export interface Ipv6Wish {
  /** Null: a free one. */
  readonly subnet: string | null;
  readonly gateway: string | null;
  readonly range?: string;
}
/** Unique local addresses, of which networks get theirs whose users ask for none in particular. */
const chosenPrefix = "fd73:686f:616c";

/** The subnet of a node's own network with this number. */
export function subnetOfNumber(number: number): string {
  return `${chosenPrefix}:${number.toString(16)}::/64`;
}

/** The subnet of the cluster's network with this VNI. */
export function subnetOfVni(vni: number): string {
  const [high, low] = [Math.floor(vni / 0x1_0000), vni % 0x1_0000];
  return `${chosenPrefix}:ffff:${high.toString(16)}:${low.toString(16)}::/96`;
}

/** The IPv6 subnet of a new network, or why it cannot be. `free`: the one if none is asked for. `others`: those that are taken, by their networks' names. */
export function planIpv6(
  name: string,
  { gateway, range, subnet: asked }: Ipv6Wish,
  four: { readonly block: Cidr; readonly gateway: string },
  free: string,
  others: ReadonlyMap<string, string>,
): Ipv6Subnet | ShoalError {
  const text = asked ?? free;
  const parsed = parseCidr6(text);
  const wrong = (why: string): ShoalError =>
    failure("invalid", `network ${name}: invalid subnet ${text}: ${why}`);
  if (parsed === null) return wrong("it is no IPv6 block such as fd00::/64");
  const { address, block } = parsed;
  if (address !== block.base) return wrong(`it should be ${formatCidr6(block)}`);
  const pool = range === undefined ? block : parseCidr6(range)?.block;
  if (
    pool === undefined ||
    !contains6(block, pool.base) ||
    pool.prefixLength < block.prefixLength
  ) {
    return wrong(`it doesn't contain the ip-range ${range}`);
  }
  if (blockSize6(pool) < BigInt(blockSize(four.block))) {
    return wrong(
      `${range === undefined ? "it" : "its ip-range"} has fewer addresses than the network's IPv4 subnet, a /${four.block.prefixLength}; take one of /64`,
    );
  }
  for (const [other, taken] of others) {
    const clash = parseCidr6(taken);
    if (clash === null || !overlaps6(clash.block, block)) continue;
    return failure(
      "forbidden",
      `network ${name}: invalid pool request: Pool overlaps with other one on this address space: ${text} overlaps ${taken} of network ${other}; choose another subnet`,
    );
  }
  const router =
    gateway === null ? pool.base + placeOf(four.block, four.gateway) : parseIpv6(gateway);
  if (router === null || !contains6(block, router) || router === block.base) {
    return wrong(`the gateway ${gateway} is not one of its host addresses`);
  }
  return {
    subnet: formatCidr6(block),
    gateway: formatIpv6(router),
    ...(range !== undefined && { range: formatCidr6(pool) }),
  };
}

/** The IPv6 address that goes with an IPv4 one of this network; undefined where it has none. */
export function ipv6On(
  { ipv6, subnet }: { readonly ipv6?: Ipv6Subnet; readonly subnet: string },
  address: string,
): { readonly address: string; readonly prefixLength: number } | undefined {
  if (ipv6 === undefined) return undefined;
  return {
    address: counterpart(ipv6, blockOf(subnet), address),
    prefixLength: Number(ipv6.subnet.split("/")[1]),
  };
}

/** The IPv6 address that goes with a container's IPv4 one. Where that is the gateway it takes the last place, which is IPv4's broadcast address. */
export function counterpart(six: Ipv6Subnet, four: Cidr, address: string): string {
  const first = firstOf(six);
  const found = formatIpv6(first + placeOf(four, address));
  return found === six.gateway ? formatIpv6(first + BigInt(blockSize(four) - 1)) : found;
}

/** The IPv4 address whose counterpart this is; null when it is none's. */
export function counterpartOf(six: Ipv6Subnet, four: Cidr, address: string): number | null {
  const [first, last] = [firstOf(six), BigInt(blockSize(four) - 1)];
  const value = parseIpv6(parseIpv6(address) === first + last ? six.gateway : address);
  if (value === null) return null;
  const place = value - first;
  return place >= 0n && place <= last ? four.base + Number(place) : null;
}

function firstOf({ range, subnet }: Ipv6Subnet): bigint {
  const block = parseCidr6(range ?? subnet)?.block;
  assert(block !== undefined, `${range ?? subnet} was planned`);
  return block.base;
}

function placeOf(four: Cidr, address: string): bigint {
  const value = parseIpv4(address);
  assert(value !== null, `${address} was planned`);
  return BigInt(value - four.base);
}

/** The reason why a container cannot ask for this address, in docker's words; null when it can. */
export function ipv6Problem(six: Ipv6Subnet | undefined, address: string): string | null {
  const value = parseIpv6(address);
  const block = six === undefined ? undefined : parseCidr6(six.subnet)?.block;
  const isInside = block !== undefined && value !== null && contains6(block, value);
  return isInside ? null : `no configured subnet or ip-range contain the IP address ${address}`;
}

/** The block of a network's IPv4 subnet, which was planned. */
export function blockOf(subnet: string): Cidr {
  const parsed = parseCidr(subnet);
  assert(parsed !== null, `${subnet} is a subnet`);
  return parsed.block;
}
