/**
 * Parses the short port syntax of stack files, `[[IP:]PUBLISHED:]TARGET[/PROTOCOL]`, including
 * ranges.
 */
import { parseIpv4 } from "../../../lib/ipv4.ts";
import { parseIpv6 } from "../../../lib/ipv6.ts";
import type { Dict, YamlNode } from "./yaml-node.ts";

/** Expands an entry to the long syntax, with one item per port. Throws `invalid`. */
export function expandPort(port: YamlNode, warn: (message: string) => void): Dict[] {
  const { address, ports, text } = parsePort(port);
  if (/[^0.:]/.test(address))
    warn(`ignoring IP-address (${text}) service will listen on '0.0.0.0'`);
  return ports;
}

/** Returns the ports of an entry, its address or "", and its text in full. Throws `invalid`. */
export function parsePort(port: YamlNode): { address: string; ports: Dict[]; text: string } {
  const formatError = (problem: string) =>
    port.invalid(`Does not match format 'ports': ${problem}`);
  const fields = port.text().split(":");
  const [targetText = "", protocolText = ""] = (fields.pop() ?? "").split("/");
  const publishedText = fields.pop() ?? "";
  const address = fields.join(":").replace(/^\[(.*)\]$/, "$1");
  const protocol = protocolText.toLowerCase() || "tcp";
  if (address !== "" && parseIpv4(address) === null && parseIpv6(address) === null) {
    throw formatError(`invalid IP address: ${address}`);
  }
  const targets = parseRange(targetText);
  if (targets === null) throw formatError(`invalid containerPort: ${targetText}`);
  const published = parseRange(publishedText || "0");
  if (published === null) throw formatError(`invalid hostPort: ${publishedText}`);
  if (publishedText !== "" && targets.count > 1 && targets.count !== published.count) {
    throw formatError(
      `invalid ranges specified for container and host Ports: ${targetText} and ${publishedText}`,
    );
  }
  if (!["tcp", "udp", "sctp"].includes(protocol))
    throw formatError(`invalid proto: ${protocolText}`);
  const host = address.includes(":") ? `[${address}]` : address;
  const ports = Array.from({ length: Math.max(targets.count, published.count) }, (_, index) => ({
    protocol,
    target: BigInt(targets.first + (targets.count > 1 ? index : 0)),
    published: BigInt(published.first + (published.count > 1 ? index : 0)),
    mode: "ingress",
  }));
  return { address, ports, text: `${host}:${publishedText}:${targetText}/${protocol}` };
}

function parseRange(text: string): { readonly first: number; readonly count: number } | null {
  const match = /^(\d+)(?:-(\d+))?$/.exec(text);
  if (match === null) return null;
  const [first, last] = [Number(match[1]), Number(match[2] ?? match[1])];
  return first <= last && last <= 65_535 ? { first, count: last - first + 1 } : null;
}
