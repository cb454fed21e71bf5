/**
 * The grammar of the labels `shoal.http` and `shoal.http.*`. Their values become part of the proxy's
 * configuration, so every parser accepts only a small set of characters.
 */
import { formatCidr, parseCidr } from "../../../lib/ipv4.ts";
import { formatCidr6, parseCidr6 } from "../../../lib/ipv6.ts";
import type { LabelParser } from "../../../model/label-parsers.ts";
import { findCharacter, listOf, Violation } from "./list-parser.ts";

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
export const objectName: RegExp = /^[a-zA-Z0-9][\w.-]{0,63}$/;

/** Returns the name in lower case, or undefined if it is neither a DNS name nor a wildcard. */
export function parseHostName(text: string): string | undefined {
  const name = readHostName(text);
  return name instanceof Violation ? undefined : name;
}

export function readHostName(text: string): string | Violation {
  if (text.length > hostNameLengthMax) {
    return new Violation(`the host name has more than ${hostNameLengthMax} characters`);
  }
  const character = findCharacter("a host name", text, /[^A-Za-z0-9*.-]/u);
  if (character !== null) return new Violation(character.rule + advisePunycode(text));
  const name = text.toLowerCase().replace(/\.$/, "");
  const parts = name.replace(/^\*\./, "").split(".");
  if (/^\d+$/.test(parts.at(-1) ?? "")) return new Violation("an IP address is not a host name");
  if (parts.some((part) => part.includes("*"))) {
    return new Violation("a wildcard must have the form *.DOMAIN");
  }
  return parts.every((part) => dnsLabel.test(part))
    ? name
    : new Violation(
        "each part of a host name needs 1 to 63 characters, and cannot begin or end with a hyphen",
      );
}

function advisePunycode(name: string): string {
  const url = `http://${name}`;
  const ascii = /^[\p{L}\p{M}\d.-]+$/u.test(name) && URL.canParse(url) ? new URL(url).hostname : "";
  return ascii.includes("xn--") ? `, so write it in Punycode as ${ascii}` : "";
}

/** Returns the path without its trailing slash. */
export function readPath(text: string): string | Violation {
  const path = text.replace(/\/$/, "");
  if (!/^(\/|$)/.test(text)) return new Violation("the path must begin with a slash");
  if (path.length > routePathLengthMax) {
    return new Violation(
      `the path has ${path.length} characters, and the limit is ${routePathLengthMax}`,
    );
  }
  if (path.endsWith("*")) {
    return new Violation("the path is a prefix already, so remove the asterisk");
  }
  const isNormal = !/\/\.*(\/|$)/.test(path);
  return (
    findCharacter("a path", path, /[^\w.~@+/-]/u) ??
    (isNormal ? path : new Violation("a segment of the path is empty or has only dots"))
  );
}

export function readPort(text: string): number | Violation {
  const port = /^\d{1,5}$/.test(text) ? Number(text) : 0;
  return port >= 1 && port <= 65_535
    ? port
    : new Violation("the port must be a number from 1 to 65535");
}

export function isWildcard(host: string): boolean {
  return host.startsWith("*.");
}

/** Returns the wildcard that matches a name. A wildcard covers one label. */
export function toWildcard(host: string): string {
  return host.replace(/^[^.]+(?=\.)/, "*");
}

/** Returns an IPv4 or IPv6 subnet in its canonical form. An address means only itself. */
export function parseSubnet(text: string): string | undefined {
  const isIpv6 = text.includes(":");
  const cidr = text.includes("/") ? text : `${text}/${isIpv6 ? 128 : 32}`;
  const [ipv4, ipv6] = [parseCidr(cidr), parseCidr6(cidr)];
  if (ipv4 !== null) return formatCidr(ipv4.block);
  return ipv6 === null ? undefined : formatCidr6(ipv6.block);
}

/** Parses `HOST/PATH:PORT`, or `HOST:PORT/PATH` as in a URL. */
function readRoute(text: string): HttpRoute | Violation {
  if (text.includes("://")) return new Violation("the route must not begin with a scheme");
  if (/\s/.test(text)) return new Violation("only a comma can separate two routes");
  if (!text.includes(":")) return new Violation("the port is missing");
  const match = /^([^:/]+)(\/[^:]*)?:([^:/]*)(\/[^:]*)?$/.exec(text);
  if (match === null || (match[2] !== undefined && match[4] !== undefined)) {
    return new Violation("there must be one host name, one port and at most one path");
  }
  const host = readHostName(match[1] ?? "");
  if (host instanceof Violation) return host;
  const path = readPath(match[2] ?? match[4] ?? "");
  if (path instanceof Violation) return path;
  const port = readPort(match[3] ?? "");
  return port instanceof Violation ? port : { host, path, port };
}

/** Returns true if the path is `prefix` or lies below it. */
export function isBelow(path: string, prefix: string): boolean {
  return `${path}/`.startsWith(`${prefix}/`);
}

export const httpRoutes: LabelParser<readonly HttpRoute[]> = listOf(
  "HOST:PORT or HOST/PATH:PORT, separated by commas on one line, where PORT is the port on which the tasks listen, such as shop.example.com:8000, example.com/api:9000",
  readRoute,
);

export function readSubnet(text: string): string | Violation {
  return parseSubnet(text) ?? new Violation("there is no valid IP address or subnet");
}

export const allowedSubnets: LabelParser<readonly string[]> = listOf(
  `up to ${allowedSubnetsMax} IP addresses or subnets, separated by commas, such as 192.0.2.0/24, 2001:db8::/32`,
  readSubnet,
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
