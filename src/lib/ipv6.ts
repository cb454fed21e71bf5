/** IPv6 addresses and blocks as numbers that can be compared. */

/** An address as an unsigned 128-bit number. */
export type Ipv6 = bigint;

/** A block of addresses. */
export interface Cidr6 {
  /** Its first address: the bits behind the prefix are zero. */
  readonly base: Ipv6;
  readonly prefixLength: number;
}

const groupCount = 8;

/** The address of text such as `fd00::2`; null when it is none. Neither zones nor IPv4 at its end are read. */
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

/** The text of an address as RFC 5952 has it: its longest run of zeros is left out. */
export function formatIpv6(address: Ipv6): string {
  const groups = Array.from({ length: groupCount }, (_, at) =>
    ((address >> BigInt(16 * (groupCount - 1 - at))) & 0xffffn).toString(16),
  );
  // A single zero is written.
  let [first, length] = [0, 1];
  for (let at = 0; at < groupCount; at++) {
    let end = at;
    while (groups[end] === "0") end++;
    if (end - at > length) [first, length] = [at, end - at];
  }
  if (length === 1) return groups.join(":");
  return `${groups.slice(0, first).join(":")}::${groups.slice(first + length).join(":")}`;
}

/** The address and the block of `fd00::2/64`; null when the text is none. */
export function parseCidr6(text: string): { readonly address: Ipv6; readonly block: Cidr6 } | null {
  const [before = "", after = "", more] = text.split("/");
  const address = parseIpv6(before);
  const prefixLength = Number(after);
  if (address === null || more !== undefined || !/^\d{1,3}$/.test(after) || prefixLength > 128) {
    return null;
  }
  const size = sizeOf6({ prefixLength });
  return { address, block: { base: address - (address % size), prefixLength } };
}

/** `base/n`. */
export function formatCidr6({ base, prefixLength }: Cidr6): string {
  return `${formatIpv6(base)}/${prefixLength}`;
}

/** How many addresses a block has. */
export function sizeOf6({ prefixLength }: Pick<Cidr6, "prefixLength">): bigint {
  return 1n << BigInt(128 - prefixLength);
}

/** True when the address lies in the block. */
export function contains6(block: Cidr6, address: Ipv6): boolean {
  return address >= block.base && address < block.base + sizeOf6(block);
}

/** True when the blocks share an address. */
export function overlaps6(a: Cidr6, b: Cidr6): boolean {
  return contains6(a, b.base) || contains6(b, a.base);
}
