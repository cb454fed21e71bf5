/** Validates the address pools of a new cluster. */

import { failure } from "../../lib/errors.ts";
import { type Cidr, formatCidr, formatIpv4, overlaps, parseCidr } from "../../lib/ipv4.ts";
import { type Cidr6, formatCidr6, overlaps6, parseCidr6 } from "../../lib/ipv6.ts";
import { defaultAddressPool, ipv6SubnetSize } from "../../model/defaults.ts";
import { defaultGateway, firstFreeSubnet } from "../../overlay-net/plan/addresses.ts";

/**
 * Throws ShoalError("invalid") if a pool is malformed, or overlaps another pool or one of the
 * host's routes.
 */
export function validatePools(
  pools: readonly string[],
  subnetSize: number,
  routes: readonly string[],
): void {
  if (!Number.isInteger(subnetSize) || subnetSize < 8 || subnetSize > 29) {
    throw failure(
      "invalid",
      `invalid subnet size ${subnetSize}: expected a prefix length from 8 to 29`,
    );
  }
  const seen: Cidr[] = [];
  validateIpv6Pools(pools.filter(isIpv6Pool));
  for (const pool of pools.filter((text) => !isIpv6Pool(text))) {
    const parsed = parseCidr(pool);
    if (parsed === null || parsed.address !== parsed.block.base) {
      throw failure(
        "invalid",
        `invalid address pool ${pool}: expected an IPv4 block without host bits, such as 10.0.0.0/8`,
      );
    }
    const { block } = parsed;
    if (block.prefixLength > subnetSize) {
      throw failure("invalid", `address pool ${pool} is smaller than one subnet of /${subnetSize}`);
    }
    const overlapping = seen.find((other) => overlaps(other, block));
    if (overlapping !== undefined) {
      throw failure("invalid", `address pools ${formatCidr(overlapping)} and ${pool} overlap`);
    }
    const route = parseBlocks(routes).find((other) => overlaps(other, block));
    // Client libraries send the default pool when the user sets only a subnet size. It is accepted,
    // because its subnets are chosen to avoid routes.
    if (route !== undefined && pool !== defaultAddressPool) {
      throw failure(
        "invalid",
        `address pool ${pool} overlaps ${formatCidr(route)}, which this host has a route to; choose another with --default-addr-pool`,
      );
    }
    seen.push(block);
  }
}

/** Returns the pools of a new cluster. Every network needs an IPv4 subnet. */
export function withIpv4Pool(pools: readonly string[]): readonly string[] {
  return pools.every(isIpv6Pool) ? [defaultAddressPool, ...pools] : pools;
}

function isIpv6Pool(pool: string): boolean {
  return pool.includes(":");
}

function validateIpv6Pools(pools: readonly string[]): void {
  const seen: Cidr6[] = [];
  for (const pool of pools) {
    const parsed = parseCidr6(pool);
    if (parsed === null || parsed.address !== parsed.block.base || !isUnicast(parsed.block)) {
      throw failure(
        "invalid",
        `invalid address pool ${pool}: expected a global or unique local IPv6 block without host bits, such as fd00:1::/48`,
      );
    }
    const { block } = parsed;
    if (block.prefixLength > ipv6SubnetSize) {
      throw failure(
        "invalid",
        `address pool ${pool} is smaller than one subnet of /${ipv6SubnetSize}`,
      );
    }
    const overlapping = seen.find((other) => overlaps6(other, block));
    if (overlapping !== undefined) {
      throw failure("invalid", `address pools ${formatCidr6(overlapping)} and ${pool} overlap`);
    }
    seen.push(block);
  }
}

/** Returns true for a block in 2000::/3 or fc00::/7. */
function isUnicast({ base, prefixLength }: Cidr6): boolean {
  return (
    (prefixLength >= 3 && base >> 125n === 1n) || (prefixLength >= 7 && base >> 121n === 0x7en)
  );
}

/**
 * Returns the first subnet in the pools that overlaps none of the host's routes, and its gateway.
 */
export function firstSubnet(
  pools: readonly string[],
  subnetSize: number,
  routes: readonly string[],
): { readonly subnet: string; readonly gateway: string } {
  const free = firstFreeSubnet(parseBlocks(pools), subnetSize, parseBlocks(routes));
  if (free === null) {
    throw failure(
      "invalid",
      `the address pools ${pools.join(", ")} hold no subnet that is free on this host`,
    );
  }
  return { subnet: formatCidr(free), gateway: formatIpv4(defaultGateway(free)) };
}

/** Parses CIDR blocks. It skips the default route, which would overlap every subnet. */
function parseBlocks(texts: readonly string[]): readonly Cidr[] {
  return texts.flatMap((text) => {
    const block = parseCidr(text)?.block;
    return block === undefined || block.prefixLength === 0 ? [] : [block];
  });
}
