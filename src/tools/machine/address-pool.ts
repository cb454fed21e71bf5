/**
 * Allocates machine addresses. Each storage path has one subnet, in which the gateway comes first
 * and each machine has a fixed address.
 */
import { failure } from "../../lib/errors.ts";
import { formatIpv6 } from "../../lib/ipv6.ts";
import type { MachineRecord } from "./record.ts";

/**
 * The default subnet. It exists only in the machines' network namespaces and on the host's link to
 * them.
 */
export const defaultMachineSubnet = "10.77.0.0/24";

export const ipv6PrefixLength = 64;
/** The first 16 bits of the machines' unique local IPv6 addresses. */
const ipv6Prefix = 0xfd53n;

export interface Subnet {
  /** The first address, as an integer. */
  readonly base: number;
  readonly prefixLength: number;
}

/**
 * Parses `A.B.C.D/N`. N must be from 8 to 29, so that a gateway and some machines fit. Throws
 * `invalid`.
 */
export function parseSubnet(text: string): Subnet {
  const [address, length, ...rest] = text.split("/");
  const prefixLength = Number(length);
  if (
    address === undefined ||
    rest.length > 0 ||
    !/^\d{1,2}$/.test(length ?? "") ||
    prefixLength < 8 ||
    prefixLength > 29
  ) {
    throw failure(
      "invalid",
      `invalid subnet ${text}: expected ADDRESS/LENGTH with a length from 8 to 29`,
    );
  }
  const base = parseAddress(address);
  if (base % 2 ** (32 - prefixLength) !== 0) {
    throw failure("invalid", `invalid subnet ${text}: the address has host bits set`);
  }
  return { base, prefixLength };
}

/** Parses a dotted IPv4 address into an integer. Throws `invalid`. */
export function parseAddress(text: string): number {
  const parts = text.split(".");
  if (parts.length !== 4 || parts.some((part) => !/^(0|[1-9]\d{0,2})$/.test(part))) {
    throw failure(
      "invalid",
      `invalid address ${JSON.stringify(text)}: expected four numbers, A.B.C.D`,
    );
  }
  let value = 0;
  for (const part of parts) {
    if (Number(part) > 255)
      throw failure("invalid", `invalid address ${text}: ${part} is greater than 255`);
    value = value * 256 + Number(part);
  }
  return value;
}

/** Formats an address in dotted notation. */
export function formatAddress(value: number): string {
  return [24, 16, 8, 0].map((shift) => Math.floor(value / 2 ** shift) % 256).join(".");
}

/** Returns the default subnet, or the first one after it that overlaps none of `taken`. */
export function chooseSubnet(taken: readonly Subnet[]): string {
  for (let octet = 0; octet < 256; octet++) {
    const text = `10.77.${octet}.0/24`;
    if (!taken.some((other) => subnetsOverlap(parseSubnet(text), other))) return text;
  }
  return defaultMachineSubnet;
}

/** Returns true if two subnets share an address. */
export function subnetsOverlap(a: Subnet, b: Subnet): boolean {
  const size = 2 ** (32 - Math.min(a.prefixLength, b.prefixLength));
  return Math.floor(a.base / size) === Math.floor(b.base / size);
}

/**
 * Returns the host's address on the machine network, which is the last usable address of the
 * subnet.
 */
export function getHostAddress(subnet: Subnet): string {
  return formatAddress(subnet.base + 2 ** (32 - subnet.prefixLength) - 2);
}

/** Returns the address of the switch, which is the first usable address of the subnet. */
export function getGatewayAddress(subnet: Subnet): string {
  return formatAddress(subnet.base + 1);
}

/**
 * Returns the address for a new machine: `requested` if it is set, or else the lowest free address.
 * Throws `invalid` if `requested` is outside the machine range. Throws `conflict` if `requested` is
 * in use or no address is free.
 */
export function chooseAddress(
  subnet: Subnet,
  usedAddresses: ReadonlySet<string>,
  requested: string | null,
): string {
  const first = subnet.base + 2;
  const last = subnet.base + 2 ** (32 - subnet.prefixLength) - 3;
  const range = `${formatAddress(first)} to ${formatAddress(last)}`;
  if (requested !== null) {
    const value = parseAddress(requested);
    if (value < first || value > last) {
      throw failure(
        "invalid",
        `address ${requested} is outside the range for machines: choose one from ${range}`,
      );
    }
    if (usedAddresses.has(formatAddress(value))) {
      throw failure("conflict", `address ${requested} belongs to another machine; choose another`);
    }
    return formatAddress(value);
  }
  for (let value = first; value <= last; value += 1) {
    const address = formatAddress(value);
    if (!usedAddresses.has(address)) return address;
  }
  throw failure("conflict", `every address from ${range} belongs to a machine; remove one first`);
}

/**
 * Returns the first free address below `current`, and continues from the top of the range. An
 * address is therefore not reused soon. Throws `conflict` if no address is free.
 */
export function chooseNextAddress(
  subnet: Subnet,
  usedAddresses: ReadonlySet<string>,
  current: string,
): string {
  const first = subnet.base + 2;
  const count = 2 ** (32 - subnet.prefixLength) - 4;
  for (let step = 1; step < count; step += 1) {
    const address = formatAddress(first + ((parseAddress(current) - first - step + count) % count));
    if (!usedAddresses.has(address)) return address;
  }
  throw failure("conflict", "every address of the subnet belongs to a machine; remove one first");
}

/** Returns the addresses of the subnet that belong to machines or their routers. */
export function listUsedAddresses(machines: readonly MachineRecord[]): ReadonlySet<string> {
  return new Set(
    machines
      .filter(({ host }) => !host)
      .flatMap(({ address, publicAddress }) => [address, publicAddress ?? address]),
  );
}

/** Returns the subnet of a machine, whose first usable address is the gateway. */
export function getMachineSubnet({ gateway, prefixLength }: MachineRecord): Subnet {
  return { base: parseAddress(gateway) - 1, prefixLength };
}

/**
 * Returns the IPv6 address that corresponds to an address of the subnet. Its prefix contains the
 * subnet, so each storage path has its own: 10.77.0.2 becomes fd53:a4d::2.
 */
export function getIpv6Address(subnet: Subnet, address: string): string {
  const prefix = (ipv6Prefix << 112n) | (BigInt(subnet.base) << 80n);
  return formatIpv6(prefix | BigInt(parseAddress(address) - subnet.base));
}
