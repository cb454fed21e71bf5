/**
 * Validates the subnets that users request for overlay and node-local networks, with Docker's error
 * messages.
 */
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

/** A subnet that is in use, with a description of its owner for error messages. */
export interface UsedSubnet {
  readonly block: Cidr;
  readonly owner: string;
}
type AddressSettings = Pick<NetworkSpec, "name" | "gateway" | "addressRange" | "reservedAddresses">;

/** Parses the subnet in `text`. Returns an error if it is invalid or overlaps one of `taken`. */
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
      `network ${network}: invalid subnet ${text}: expected an IPv4 subnet such as 10.0.9.0/24`,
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
  const conflict = taken.find((other) => overlaps(other.block, block));
  if (conflict === undefined) return block;
  return failure(
    "forbidden",
    `network ${network}: invalid pool request: Pool overlaps with other one on this address space: ${text} overlaps ${formatCidr(conflict.block)} of ${conflict.owner}; choose another subnet`,
  );
}

/**
 * Returns the gateway of a network with this subnet, or an error if the requested addresses are
 * invalid.
 */
export function planGateway(spec: AddressSettings, subnet: Cidr): string | ShoalError {
  const gateway = chooseGateway(spec, subnet);
  if (gateway instanceof ShoalError) return gateway;
  const problem = findAddressProblem(spec, subnet, gateway);
  return problem === null ? gateway : failure("invalid", `invalid network config:\n${problem}`);
}

/**
 * Validates the IP range and the auxiliary addresses. Returns Docker's error message, or null if
 * they are valid (moby api/types/network/ipam.go).
 */
function findAddressProblem(spec: AddressSettings, subnet: Cidr, gateway: string): string | null {
  const subnetText = formatCidr(subnet);
  if (spec.addressRange !== null) {
    const range = parseCidr(spec.addressRange);
    const prefix = `invalid ip-range ${spec.addressRange}`;
    if (range === null) return `${prefix}: invalid CIDR block notation`;
    if (range.block.prefixLength < subnet.prefixLength) {
      return `${prefix}: CIDR block is bigger than its parent subnet ${subnetText}`;
    }
    if (range.address !== range.block.base) {
      return `${prefix}: it should be ${formatCidr(range.block)}`;
    }
    if (!overlaps(range.block, subnet)) {
      return `${prefix}: parent subnet ${subnetText} doesn't contain ip-range`;
    }
  }
  for (const [name, text] of Object.entries(spec.reservedAddresses)) {
    const address = parseIpv4(text);
    const prefix = `invalid auxiliary address ${name}`;
    if (address === null) return `${prefix}: invalid address`;
    if (!isHostAddress(subnet, address)) {
      return `${prefix}: parent subnet ${subnetText} doesn't contain this address`;
    }
    if (text === gateway) return `${prefix}: ${text} is the gateway`;
  }
  return null;
}

function chooseGateway(spec: AddressSettings, subnet: Cidr): string | ShoalError {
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
    `network ${spec.name}: invalid gateway ${spec.gateway}: it is not a host address of ${formatCidr(subnet)}; use one such as ${first}`,
  );
}
