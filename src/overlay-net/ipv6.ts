/** IPv6 of a network beside its IPv4. Each address has its counterpart at the same place of the other subnet, so that one search gives both. */
import { assert } from "../lib/assert.ts";
import { failure, type ShoalError } from "../lib/errors.ts";
import { type Cidr, parseCidr, parseIpv4, sizeOf } from "../lib/ipv4.ts";
import {
  contains6,
  formatCidr6,
  formatIpv6,
  overlaps6,
  parseCidr6,
  parseIpv6,
  sizeOf6,
} from "../lib/ipv6.ts";

export interface Ipv6Subnet {
  /** CIDR. */
  readonly subnet: string;
  readonly gateway: string;
}
/** IPv6 as a user asks for it. */
export interface Ipv6Wish {
  /** Null: a free one. */
  readonly subnet: string | null;
  readonly gateway: string | null;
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
  { gateway, subnet: asked }: Ipv6Wish,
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
  if (sizeOf6(block) < BigInt(sizeOf(four.block))) {
    return wrong(
      `it has fewer addresses than the network's IPv4 subnet, a /${four.block.prefixLength}; take one of /64`,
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
  const subnet = formatCidr6(block);
  const own = counterpart(subnet, four.block, four.gateway);
  if (gateway !== null && parseIpv6(gateway) !== parseIpv6(own)) {
    return failure(
      "not-implemented",
      `network ${name}: the IPv6 gateway ${gateway} is not supported; leave it out, or take ${own}, which has the place of the IPv4 gateway ${four.gateway}`,
    );
  }
  return { subnet, gateway: own };
}

/** The IPv6 address that goes with an IPv4 one of this network; undefined where it has none. */
export function ipv6On(
  { ipv6, subnet }: { readonly ipv6?: Ipv6Subnet; readonly subnet: string },
  address: string,
): { readonly address: string; readonly prefixLength: number } | undefined {
  if (ipv6 === undefined) return undefined;
  return {
    address: counterpart(ipv6.subnet, blockOf(subnet), address),
    prefixLength: Number(ipv6.subnet.split("/")[1]),
  };
}

/** The IPv6 address that goes with an IPv4 one. */
export function counterpart(subnet: string, four: Cidr, address: string): string {
  const block = parseCidr6(subnet)?.block;
  const value = parseIpv4(address);
  assert(block !== undefined && value !== null, `${subnet} and ${address} were planned`);
  return formatIpv6(block.base + BigInt(value - four.base));
}

/** The IPv4 address whose counterpart this is; null when it is none's. */
export function counterpartOf(subnet: string, four: Cidr, address: string): number | null {
  const block = parseCidr6(subnet)?.block;
  const value = parseIpv6(address);
  if (block === undefined || value === null) return null;
  const place = value - block.base;
  return place >= 0n && place < BigInt(sizeOf(four)) ? four.base + Number(place) : null;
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
