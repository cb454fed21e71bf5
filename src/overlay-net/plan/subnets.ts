/** Subnets that users ask for, of overlay networks and of those of one node alone: which can be, in docker's words. */
import { failure, ShoalError } from "../../lib/errors.ts";
import {
  type Cidr,
  formatCidr,
  formatIpv4,
  overlaps,
  parseCidr,
  parseIpv4,
} from "../../lib/ipv4.ts";
import type { NetworkSpec } from "../../model/network.ts";
import { defaultGateway, isHostAddress } from "./addresses.ts";

export const prefixLengthMin = 8;

/** A block that is taken, and by what. */
export interface UsedSubnet {
  readonly block: Cidr;
  readonly by: string;
}
type AddressWishes = Pick<NetworkSpec, "name" | "gateway" | "addressRange" | "reservedAddresses">;

/** The block that `text` means, or why it cannot be the network's. */
export function checkSubnet(
  network: string,
  text: string,
  taken: readonly UsedSubnet[],
  prefixLengthMax: number,
): Cidr | ShoalError {
  const parsed = parseCidr(text);
  if (parsed === null) {
    return failure(
      "invalid",
      `network ${network}: invalid subnet ${text}: it is no IPv4 block such as 10.0.9.0/24`,
    );
  }
  const { address, block } = parsed;
  if (block.prefixLength < prefixLengthMin || block.prefixLength > prefixLengthMax) {
    return failure(
      "invalid",
      `network ${network}: invalid subnet ${text}: its prefix must be from /${prefixLengthMin} to /${prefixLengthMax}`,
    );
  }
  if (address !== block.base) {
    return failure(
      "invalid",
      `network ${network}: invalid subnet ${text}: it should be ${formatCidr(block)}`,
    );
  }
  const clash = taken.find((other) => overlaps(other.block, block));
  if (clash === undefined) return block;
  return failure(
    "forbidden",
    `network ${network}: invalid pool request: Pool overlaps with other one on this address space: ${text} overlaps ${formatCidr(clash.block)} of ${clash.by}; choose another subnet`,
  );
}

/** The gateway of a network with this subnet, or why its addresses cannot be as asked for. */
export function planGateway(spec: AddressWishes, subnet: Cidr): string | ShoalError {
  const gateway = chooseGateway(spec, subnet);
  if (gateway instanceof ShoalError) return gateway;
  const wrong = whatIsWrong(spec, subnet, gateway);
  return wrong === null ? gateway : failure("invalid", `invalid network config:\n${wrong}`);
}

/** Of the addresses that are not for endpoints, in docker's words (moby api/types/network/ipam.go). */
function whatIsWrong(spec: AddressWishes, subnet: Cidr, gateway: string): string | null {
  const whole = formatCidr(subnet);
  if (spec.addressRange !== null) {
    const range = parseCidr(spec.addressRange);
    const start = `invalid ip-range ${spec.addressRange}`;
    if (range === null) return `${start}: invalid CIDR block notation`;
    if (range.block.prefixLength < subnet.prefixLength) {
      return `${start}: CIDR block is bigger than its parent subnet ${whole}`;
    }
    if (range.address !== range.block.base) {
      return `${start}: it should be ${formatCidr(range.block)}`;
    }
    if (!overlaps(range.block, subnet)) {
      return `${start}: parent subnet ${whole} doesn't contain ip-range`;
    }
  }
  for (const [name, text] of Object.entries(spec.reservedAddresses)) {
    const address = parseIpv4(text);
    const start = `invalid auxiliary address ${name}`;
    if (address === null) return `${start}: invalid address`;
    if (!isHostAddress(subnet, address)) {
      return `${start}: parent subnet ${whole} doesn't contain this address`;
    }
    if (text === gateway) return `${start}: ${text} is the gateway`;
  }
  return null;
}

function chooseGateway(spec: AddressWishes, subnet: Cidr): string | ShoalError {
  if (spec.gateway === null) {
    const reserved = Object.values(spec.reservedAddresses);
    let address = defaultGateway(subnet);
    while (reserved.includes(formatIpv4(address))) address++;
    return formatIpv4(address);
  }
  const address = parseIpv4(spec.gateway);
  if (address !== null && isHostAddress(subnet, address)) return spec.gateway;
  const first = formatIpv4(defaultGateway(subnet));
  return failure(
    "invalid",
    `network ${spec.name}: invalid gateway ${spec.gateway}: it is no host address of ${formatCidr(subnet)}; use one such as ${first}`,
  );
}
