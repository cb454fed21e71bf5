/** Which addresses and subnets of an overlay network are given out next, and which hardware address goes with one. */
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

/** 02:42 and the address, as Docker's overlay: whoever knows the one knows the other. */
export function macOf(address: Ipv4): string {
  const octets = [24, 16, 8, 0].map((shift) => (address >>> shift) & 0xff);
  return ["02", "42", ...octets.map((value) => value.toString(16).padStart(2, "0"))].join(":");
}

/** The inverse of `macOf`. Returns null for a MAC address that is not derived from an IP address. */
export function addressOfMac(mac: string): Ipv4 | null {
  return mac.startsWith("02:42:") ? Number.parseInt(mac.slice(6).replaceAll(":", ""), 16) : null;
}

/** The gateway of a subnet that asks for none: its first address behind the network's own. */
export function defaultGateway(subnet: Cidr): Ipv4 {
  return subnet.base + 1;
}

/** True when an endpoint or gateway may have this address: in the subnet, and neither its network nor its broadcast address. */
export function isHostAddress(subnet: Cidr, address: Ipv4): boolean {
  return contains(subnet, address) && address !== subnet.base && address !== lastAddress(subnet);
}

/** Addresses of a subnet that endpoints cannot have, beside its gateway. */
export interface PoolLimits {
  /** The part of the subnet that addresses are taken from. */
  readonly range: Cidr;
  /** Never given out. */
  readonly reserved: readonly Ipv4[];
}

/**
 * The addresses of one subnet for as long as one decision takes. Next-fit: the search starts behind the address that was
 * given out last and goes round, so that a freed address rests as long as possible before somebody else has it.
 */
export class AddressPool {
  readonly #subnet: Cidr;
  readonly #range: Cidr;
  /** Host addresses of the range that are not for endpoints. */
  readonly #barred: ReadonlySet<Ipv4>;
  readonly #used: Set<Ipv4>;
  #cursor: Ipv4;

  /** `used` are the addresses of endpoints; others than those the pool could give do not count. */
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
    this.#barred = new Set([gateway, ...reserved].filter((address) => this.#isHost(address)));
    this.#cursor = contains(range, cursor) ? cursor : lastAddress(range);
    this.#used = new Set();
    for (const address of used) {
      if (this.#isHost(address) && !this.#barred.has(address)) this.#used.add(address);
    }
  }

  /** How many endpoints fit: all addresses but the network's, the broadcast's, the gateway's and those that are reserved. */
  get capacity(): number {
    const ends = [this.#subnet.base, lastAddress(this.#subnet)];
    const notHosts = ends.filter((address) => contains(this.#range, address)).length;
    return blockSize(this.#range) - notHosts - this.#barred.size;
  }
  get usedCount(): number {
    return this.#used.size;
  }
  /** The address that was given out last. */
  get cursor(): Ipv4 {
    return this.#cursor;
  }

  /** The next free address, which is used from now on; null when there is none. */
  take(): Ipv4 | null {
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
    return this.#isHost(address) && !this.#barred.has(address) && !this.#used.has(address);
  }

  #isHost(address: Ipv4): boolean {
    return contains(this.#range, address) && isHostAddress(this.#subnet, address);
  }
}

/** The first block of that length in the pools, in their order, that overlaps none of `taken`; null when all are taken. */
export function firstFreeSubnet(
  pools: readonly Cidr[],
  prefixLength: number,
  taken: readonly Cidr[],
): Cidr | null {
  const size = 2 ** (32 - prefixLength);
  for (const pool of pools) {
    const inTheWay = taken.filter((block) => overlaps(block, pool)).sort((a, b) => a.base - b.base);
    let base = pool.base;
    for (const block of inTheWay) {
      if (base + size - 1 < block.base) break;
      // The first whole block behind this one; blocks that lie inside an earlier one change nothing.
      base = Math.max(base, Math.ceil((lastAddress(block) + 1) / size) * size);
    }
    if (base + size - 1 <= lastAddress(pool)) return { base, prefixLength };
  }
  return null;
}
