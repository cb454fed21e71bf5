/**
 * Computes the `Status` of an inspected network: the numbers of used and available addresses in
 * each subnet.
 */

import type { LocalNetwork } from "../../backend/networks.ts";
import {
  blockSize,
  contains,
  type Ipv4,
  lastAddress,
  parseCidr,
  parseIpv4,
} from "../../lib/ipv4.ts";
import type { Network } from "../../model/network.ts";
import { isSwarmNetwork } from "./network.ts";

/** `allocated` contains the addresses of the network's endpoints. */
export function writeNetworkStatus(
  network: Network | LocalNetwork,
  allocated: readonly Ipv4[],
): object {
  const { subnet, gateway, spec } = isSwarmNetwork(network)
    ? network
    : {
        subnet: network.subnet?.block ?? "",
        gateway: network.subnet?.gateway ?? "",
        spec: network.asked,
      };
  const block = parseCidr(subnet)?.block;
  if (block === undefined) return { IPAM: {} };
  const range = parseCidr(spec?.addressRange ?? "")?.block ?? block;
  const reserved = [gateway, ...Object.values(spec?.reservedAddresses ?? {})].flatMap(
    (text) => parseIpv4(text) ?? [],
  );
  const endpoints = new Set(allocated.filter((address) => contains(block, address)));
  const used = new Set([block.base, lastAddress(block), ...reserved, ...endpoints]);
  const available =
    blockSize(range) - [...used].filter((address) => contains(range, address)).length;
  const subnets = { [subnet]: { IPsInUse: used.size, DynamicIPsAvailable: available } };
  if (network.ipv6 !== undefined) {
    // The subnet address and the gateway are reserved. Every endpoint also needs an IPv4 address,
    // so the IPv4 count limits availability.
    subnets[network.ipv6.subnet] = { IPsInUse: endpoints.size + 2, DynamicIPsAvailable: available };
  }
  return { IPAM: { Subnets: subnets } };
}
