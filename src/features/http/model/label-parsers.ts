/**
 * The grammar of the labels `shoal.http` and `shoal.http.*`. Their values become part of the proxy's
 * configuration, so every parser accepts only a small set of characters.
 */
import { formatCidr, parseCidr } from "../../../lib/ipv4.ts";
import { formatCidr6, parseCidr6 } from "../../../lib/ipv6.ts";
import type { LabelParser } from "../../../model/label-parsers.ts";

export interface HttpRoute {
  /** A host name in lower case, which can start with `*.`. */
  readonly host: string;
  /** A path prefix without a trailing slash. It is empty for the whole host. */
  readonly path: string;
  readonly port: number;
}

export type TlsChoice =
  | { readonly kind: "auto" | "off" | "internal" }
  /** Without a job, the swarm's job answers the challenge. */
  | { readonly kind: "dns"; readonly job: string | null }
  | { readonly kind: "secret"; readonly name: string };

export const hostNameLengthMax = 253;
/** @limit HTTP routes: Path of a route, in characters. It can have letters, digits and `_.~@+-`. */
export const routePathLengthMax = 128;
/** @limit HTTP routes: Allowed subnets of a service. */
export const allowedSubnetsMax = 100;

const dnsLabel = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/;
const pathSegment = /^(?!\.+$)[\w.~@+-]+$/;
const objectName = /^[a-zA-Z0-9][\w.-]{0,63}$/;

/** Returns the name in lower case, or undefined if it is neither a DNS name nor a wildcard. */
export function parseHostName(text: string): string | undefined {
  if (!/^[\w*.-]+$/.test(text) || text.length > hostNameLengthMax) return undefined;
  const name = text.toLowerCase().replace(/\.$/, "");
  const parts = name.replace(/^\*\./, "").split(".");
  const isAddress = /^\d+$/.test(parts.at(-1) ?? "");
  return !isAddress && parts.every((part) => dnsLabel.test(part)) ? name : undefined;
}

export function isWildcard(host: string): boolean {
  return host.startsWith("*.");
}

/** Returns an IPv4 or IPv6 subnet in its canonical form. An address means only itself. */
export function parseSubnet(text: string): string | undefined {
  const isIpv6 = text.includes(":");
  const cidr = text.includes("/") ? text : `${text}/${isIpv6 ? 128 : 32}`;
  const [ipv4, ipv6] = [parseCidr(cidr), parseCidr6(cidr)];
  if (ipv4 !== null) return formatCidr(ipv4.block);
  return ipv6 === null ? undefined : formatCidr6(ipv6.block);
}

function listOf<T>(
  expected: string,
  parseEntry: (text: string) => T | undefined,
  entriesMax = Number.POSITIVE_INFINITY,
): LabelParser<readonly T[]> {
  return {
    expected,
    parse(text) {
      // Only spaces are trimmed, so that a line break makes its entry invalid.
      const entries = text.split(",").map((entry) => parseEntry(trimSpaces(entry)));
      const isValid = entries.length <= entriesMax && !entries.includes(undefined);
      return isValid ? (entries as T[]) : undefined;
    },
  };
}

function trimSpaces(text: string): string {
  return /^ *([^ ]+) *$/.exec(text)?.[1] ?? text;
}

/** Parses `HOST/PATH:PORT`, or `HOST:PORT/PATH` as in a URL. */
function parseRoute(text: string): HttpRoute | undefined {
  const match = /^([^:/]+)(\/[^:]*)?:(\d{1,5})(\/[^:]*)?$/.exec(text);
  if (match === null || (match[2] !== undefined && match[4] !== undefined)) return undefined;
  const host = parseHostName(match[1] ?? "");
  const path = (match[2] ?? match[4] ?? "").replace(/\/$/, "");
  const port = Number(match[3]);
  const segments = path.split("/").slice(1);
  const isPath = path.length <= routePathLengthMax && segments.every((s) => pathSegment.test(s));
  return host !== undefined && isPath && port >= 1 && port <= 65_535
    ? { host, path, port }
    : undefined;
}

export const httpRoutes: LabelParser<readonly HttpRoute[]> = listOf(
  "HOST:PORT or HOST/PATH:PORT, separated by commas on one line, where PORT is the port on which the tasks listen, such as shop.example.com:8000, example.com/api:9000",
  parseRoute,
);

export const redirectHosts: LabelParser<readonly string[]> = listOf(
  "host names, separated by commas on one line, such as www.example.com",
  parseHostName,
);

export const allowedSubnets: LabelParser<readonly string[]> = listOf(
  `up to ${allowedSubnetsMax} IP addresses or subnets, separated by commas, such as 192.0.2.0/24, 2001:db8::/32`,
  parseSubnet,
  allowedSubnetsMax,
);

export const passwordSecret: LabelParser<string> = {
  expected: "the name of a secret that contains the output of htpasswd -nB USER",
  parse: (text) => (objectName.test(text) ? text : undefined),
};

export const tlsChoice: LabelParser<TlsChoice> = {
  expected: "auto, off, internal, dns, dns:JOB or the name of a secret",
  parse(text) {
    if (["auto", "on", "true"].includes(text)) return { kind: "auto" };
    if (["off", "false"].includes(text)) return { kind: "off" };
    if (text === "internal") return { kind: "internal" };
    if (text === "dns") return { kind: "dns", job: null };
    const [, prefix, name = ""] = /^(?:(dns|secret):)?([^:]*)$/.exec(text) ?? [];
    if (!objectName.test(name)) return undefined;
    return prefix === "dns" ? { kind: "dns", job: name } : { kind: "secret", name };
  },
};

export const canaryHeaderValue: LabelParser<string> = {
  expected: "the value of the header X-Canary, which is up to 64 letters, digits or _.-",
  parse: (text) => (objectName.test(text) ? text : undefined),
};

/** Returns the ports that the routes lead to, in ascending order. */
export function listRoutedPorts(routes: readonly HttpRoute[] | null): readonly number[] {
  return [...new Set(routes?.map(({ port }) => port))].sort((a, b) => a - b);
}
