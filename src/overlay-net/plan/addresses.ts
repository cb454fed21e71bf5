/**
 * Allocates the addresses and subnets of overlay networks, and derives MAC addresses from IP
 * addresses.
 */
import { assert } from "../../lib/assert.ts";
import {
  blockSize,
  type Cidr,
  contains,
  formatIpv4,
  type Ipv4,
  lastAddress,
  overlaps,
} from "../../lib/ipv4.ts";

/**
 * Returns 02:42 followed by the IP address, as Docker's overlay driver does, so that each can be
 * derived from the other.
 */
export function macForAddress(address: Ipv4): string {
  const octets = [24, 16, 8, 0].map((shift) => (address >>> shift) & 0xff);
  return ["02", "42", ...octets.map((value) => value.toString(16).padStart(2, "0"))].join(":");
}

/**
 * The inverse of `macForAddress`. Returns null for a MAC address that is not derived from an IP
 * address.
 */
export function addressForMac(mac: string): Ipv4 | null {
  return mac.startsWith("02:42:") ? Number.parseInt(mac.slice(6).replaceAll(":", ""), 16) : null;
}

/** Returns a subnet's default gateway, which is the first address after the network address. */
export function defaultGateway(subnet: Cidr): Ipv4 {
  return subnet.base + 1;
}

/**
 * Returns true if the address is in the subnet and is neither its network address nor its broadcast
 * address.
 */
export function isHostAddress(subnet: Cidr, address: Ipv4): boolean {
  return contains(subnet, address) && address !== subnet.base && address !== lastAddress(subnet);
}

/** Restrictions on which addresses a pool allocates, in addition to excluding the gateway. */
export interface PoolLimits {
  /** The part of the subnet that addresses are allocated from. */
  readonly range: Cidr;
  /** The addresses that are never allocated. */
  readonly reserved: readonly Ipv4[];
}

/**
 * A short-lived allocator for the addresses of one subnet. It uses next-fit: the search starts
 * after the last allocated address and wraps around, so that freed addresses are reused last.
 */
export class AddressPool {
  readonly #subnet: Cidr;
  readonly #range: Cidr;
  /** The host addresses in the range that endpoints cannot have. */
  readonly #excluded: ReadonlySet<Ipv4>;
  readonly #used: Set<Ipv4>;
  #cursor: Ipv4;

  /**
   * `used` lists the addresses of existing endpoints. Addresses that the pool could not allocate
   * are ignored.
   */
  constructor(
    subnet: Cidr,
    gateway: Ipv4,
    cursor: Ipv4,
    used: Iterable<Ipv4>,
    { range, reserved }: PoolLimits = { range: subnet, reserved: [] },
  ) {
    assert(isHostAddress(subnet, gateway), `gateway ${formatIpv4(gateway)} is a host address`);
    this.#subnet = subnet;
    this.#range = range;
    this.#excluded = new Set([gateway, ...reserved].filter((address) => this.#isHost(address)));
    this.#cursor = contains(range, cursor) ? cursor : lastAddress(range);
    this.#used = new Set();
    for (const address of used) {
      if (this.#isHost(address) && !this.#excluded.has(address)) this.#used.add(address);
    }
  }

  /**
   * The number of addresses for endpoints, which excludes the network, broadcast, gateway and
   * reserved addresses.
   */
  get capacity(): number {
    const boundaryAddresses = [this.#subnet.base, lastAddress(this.#subnet)];
    const nonHostCount = boundaryAddresses.filter((address) =>
      contains(this.#range, address),
    ).length;
    return blockSize(this.#range) - nonHostCount - this.#excluded.size;
  }
  get usedCount(): number {
    return this.#used.size;
  }
  /** The most recently allocated address. */
  get cursor(): Ipv4 {
    return this.#cursor;
  }

  /** Allocates the next free address, or returns null if the pool is exhausted. */
  allocate(): Ipv4 | null {
    if (this.#used.size >= this.capacity) return null;
    let address = this.#cursor;
    do {
      address = address >= lastAddress(this.#range) ? this.#range.base : address + 1;
    } while (!this.#isFree(address));
    this.#used.add(address);
    this.#cursor = address;
    return address;
  }

  #isFree(address: Ipv4): boolean {
    return this.#isHost(address) && !this.#excluded.has(address) && !this.#used.has(address);
  }

  #isHost(address: Ipv4): boolean {
    return contains(this.#range, address) && isHostAddress(this.#subnet, address);
  }
}

/**
 * Returns the first subnet with the given prefix length that overlaps none of `taken`, searching
 * the pools in order. Returns null if there is none.
 */
export function firstFreeSubnet(
  pools: readonly Cidr[],
  prefixLength: number,
  taken: readonly Cidr[],
): Cidr | null {
  const size = 2 ** (32 - prefixLength);
  for (const pool of pools) {
    const overlapping = taken
      .filter((block) => overlaps(block, pool))
      .sort((a, b) => a.base - b.base);
    let base = pool.base;
    for (const block of overlapping) {
      if (base + size - 1 < block.base) break;
      // Move to the first aligned subnet after this block. A block that is nested in an earlier one
      // has no effect.
      base = Math.max(base, Math.ceil((lastAddress(block) + 1) / size) * size);
    }
    if (base + size - 1 <= lastAddress(pool)) return { base, prefixLength };
  }
  return null;
}

/** VXLAN runs over IPv4. A node with an IPv6 data path has no tunnel until it has a mesh address. */
export function isTunnelAddress(nodeAddress: string): boolean {
  return !nodeAddress.includes(":");
}
