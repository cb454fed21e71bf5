/** Parses and formats `HOST:PORT`, in which an IPv6 address is enclosed in brackets. */

import { formatIpv6, parseIpv6 } from "./ipv6.ts";

export interface HostPort {
  /** A name or an IP address, without brackets. It is empty for `:2377`. */
  readonly host: string;
  readonly port: number;
}

const portMax = 65_535;

/**
 * Parses `HOST:PORT` or `[IPV6]:PORT`, or returns null if the text is invalid. With `defaultPort`,
 * the port is optional, and an IPv6 address without one needs no brackets. IPv6 addresses are
 * returned in their canonical form, so that they can be compared as text.
 */
export function splitAddress(text: string, defaultPort?: number): HostPort | null {
  const enclosed = parseIpv6(text) === null ? text : `[${text}]`;
  const [, bracketed, plain, portText] =
    /^(?:\[([^\]]*)\]|([^\s:/[\]]*))(?::(\d{1,5}))?$/.exec(enclosed) ?? [];
  const ipv6 = parseIpv6(bracketed ?? "");
  const host = ipv6 === null ? plain : formatIpv6(ipv6);
  const port = portText === undefined ? defaultPort : Number(portText);
  if (host === undefined || port === undefined || port > portMax) return null;
  return portText !== undefined && port === 0 ? null : { host, port };
}

/** Formats `HOST:PORT`, with an IPv6 address in brackets. */
export function joinAddress(host: string, port: number): string {
  return `${bracketHost(host)}:${port}`;
}

/** Returns the host as it appears in a URL, with an IPv6 address in brackets. */
export function bracketHost(host: string): string {
  return host.includes(":") ? `[${host}]` : host;
}

/** Returns the host of an address whose port is optional, or "" if the address is invalid. */
export function getHost(address: string): string {
  return splitAddress(address, 0)?.host ?? "";
}

/** Returns the port of `HOST:PORT`, or null if the address is invalid. */
export function getPort(address: string): number | null {
  return splitAddress(address)?.port ?? null;
}

/** Returns true if a listener on this host accepts connections on all addresses. */
export function isUnspecifiedHost(host: string): boolean {
  return host === "" || host === "0.0.0.0" || host === "::";
}

/** Returns true for a loopback address of either family. */
export function isLoopbackAddress(host: string): boolean {
  return host.startsWith("127.") || host === "::1";
}

/** Converts an IPv4-mapped address from a dual-stack socket to plain IPv4. */
export function unmapIpv4Address(address: string | undefined): string {
  return (address ?? "").replace(/^::ffff:(?=\d+\.)/, "");
}

export type AddressFamily = "IPv4" | "IPv6";

/** Returns the family of an IP address, which may have a port. */
export function getFamily(address: string): AddressFamily {
  return getHost(address).includes(":") ? "IPv6" : "IPv4";
}
