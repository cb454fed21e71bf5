/** IPv6 addresses and blocks as numbers that can be compared. */

/** An address as an unsigned 128-bit number. */
export type Ipv6 = bigint;

/** A block of addresses. */
export interface Cidr6 {
  /** The first address of the block. Its host bits are zero. */
  readonly base: Ipv6;
  readonly prefixLength: number;
}

const groupCount = 8;

/**
 * Parses an address such as `fd00::2`, or returns null if it is invalid. Zones and embedded IPv4
 * addresses are not supported.
 */
export function parseIpv6(text: string): Ipv6 | null {
  const halves = text.split("::");
  if (halves.length > 2) return null;
  const [before = [], after = []] = halves.map((half) => (half === "" ? [] : half.split(":")));
  const missing = groupCount - before.length - after.length;
  if (halves.length === 2 ? missing < 1 : missing !== 0) return null;
  let address = 0n;
  for (const group of [...before, ...Array<string>(missing).fill("0"), ...after]) {
    if (!/^[0-9a-f]{1,4}$/i.test(group)) return null;
    address = address * 0x1_0000n + BigInt(`0x${group}`);
  }
  return address;
}

/** Formats an address according to RFC 5952, which omits the longest run of zero groups. */
export function formatIpv6(address: Ipv6): string {
  const groups = Array.from({ length: groupCount }, (_, at) =>
    ((address >> BigInt(16 * (groupCount - 1 - at))) & 0xffffn).toString(16),
  );
  // A single zero group is not compressed.
  let [first, length] = [0, 1];
  for (let at = 0; at < groupCount; at++) {
    let end = at;
    while (groups[end] === "0") end++;
    if (end - at > length) [first, length] = [at, end - at];
  }
  if (length === 1) return groups.join(":");
  return `${groups.slice(0, first).join(":")}::${groups.slice(first + length).join(":")}`;
}

/**
 * Parses text such as `fd00::2/64` into the address and its block. Returns null if the text is
 * invalid.
 */
export function parseCidr6(text: string): { readonly address: Ipv6; readonly block: Cidr6 } | null {
  const [addressText = "", prefixText = "", extra] = text.split("/");
  const address = parseIpv6(addressText);
  const prefixLength = Number(prefixText);
  if (
    address === null ||
    extra !== undefined ||
    !/^\d{1,3}$/.test(prefixText) ||
    prefixLength > 128
  ) {
    return null;
  }
  const size = blockSize6({ prefixLength });
  return { address, block: { base: address - (address % size), prefixLength } };
}

/** Formats a block in CIDR notation. */
export function formatCidr6({ base, prefixLength }: Cidr6): string {
  return `${formatIpv6(base)}/${prefixLength}`;
}

/** Returns the number of addresses in a block. */
export function blockSize6({ prefixLength }: Pick<Cidr6, "prefixLength">): bigint {
  return 1n << BigInt(128 - prefixLength);
}

/** Returns whether the block contains the address. */
export function contains6(block: Cidr6, address: Ipv6): boolean {
  return address >= block.base && address < block.base + blockSize6(block);
}

/** True when the blocks share an address. */
export function overlaps6(a: Cidr6, b: Cidr6): boolean {
  return contains6(a, b.base) || contains6(b, a.base);
}

/** Returns the first subnet of the pool with the given prefix length that overlaps none of `used`. */
export function firstFreeSubnet6(
  pool: Cidr6,
  prefixLength: number,
  used: readonly Cidr6[],
): Cidr6 | null {
  const size = blockSize6({ prefixLength });
  let base = pool.base;
  for (const other of used.toSorted((a, b) => Number(a.base - b.base))) {
    if (!overlaps6({ base, prefixLength }, other)) continue;
    base = ((other.base + blockSize6(other) + size - 1n) / size) * size;
  }
  return contains6(pool, base) ? { base, prefixLength } : null;
}
