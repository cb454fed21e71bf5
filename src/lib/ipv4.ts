/** IPv4 addresses and blocks as numbers that can be compared. */

/** An address as an unsigned 32-bit number. */
export type Ipv4 = number;

/** A block of addresses. */
export interface Cidr {
  /** The first address of the block. Its host bits are zero. */
  readonly base: Ipv4;
  readonly prefixLength: number;
}

const octet = /^(0|[1-9]\d{0,2})$/;

/**
 * Parses a dotted-decimal address, or returns null if it is invalid. Like Go's net.ParseIP, it
 * rejects octets with leading zeros.
 */
export function parseIpv4(text: string): Ipv4 | null {
  const parts = text.split(".");
  if (parts.length !== 4) return null;
  let address = 0;
  for (const part of parts) {
    if (!octet.test(part)) return null;
    const value = Number(part);
    if (value > 255) return null;
    address = address * 256 + value;
  }
  return address;
}

/** Formats an address in dotted-decimal notation. */
export function formatIpv4(address: Ipv4): string {
  return [24, 16, 8, 0].map((shift) => (address >>> shift) & 0xff).join(".");
}

/**
 * Parses `a.b.c.d/n` into the address and its block (10.0.1.5/24 is in 10.0.1.0/24). Returns null
 * if the text is invalid.
 */
export function parseCidr(text: string): { readonly address: Ipv4; readonly block: Cidr } | null {
  const [addressText, prefixText, extra] = text.split("/");
  if (addressText === undefined || prefixText === undefined || extra !== undefined) return null;
  const address = parseIpv4(addressText);
  if (address === null || !octet.test(prefixText)) return null;
  const prefixLength = Number(prefixText);
  if (prefixLength > 32) return null;
  return { address, block: containingBlock(address, prefixLength) };
}

/** Formats a block in CIDR notation. */
export function formatCidr(block: Cidr): string {
  return `${formatIpv4(block.base)}/${block.prefixLength}`;
}

/** Returns the block with the given prefix length that contains the address. */
function containingBlock(address: Ipv4, prefixLength: number): Cidr {
  const size = 2 ** (32 - prefixLength);
  return { base: address - (address % size), prefixLength };
}

/** Returns the number of addresses in a block, including the network and broadcast addresses. */
export function blockSize(block: Cidr): number {
  return 2 ** (32 - block.prefixLength);
}

/** Returns the last address of a block, which is its broadcast address. */
export function lastAddress(block: Cidr): Ipv4 {
  return block.base + blockSize(block) - 1;
}

/** Returns whether the block contains the address. */
export function contains(block: Cidr, address: Ipv4): boolean {
  return address >= block.base && address <= lastAddress(block);
}

/** True when the blocks share an address. */
export function overlaps(a: Cidr, b: Cidr): boolean {
  return a.base <= lastAddress(b) && b.base <= lastAddress(a);
}
