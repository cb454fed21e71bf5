/** Generates the files under /etc for each container: hosts, hostname and resolv.conf. */

import { parseIpv4 } from "../../lib/ipv4.ts";
import { readOwnNames } from "../../model/etc-entries.ts";

/** The address of the embedded DNS resolver inside a networked container. */
export const resolverAddress = "127.0.0.11";

/** Docker's placeholder for the address of the node. */
const hostGatewayPattern = /^host-gateway(?=\s)/;

const ipv6Hosts = [
  "::1\tlocalhost ip6-localhost ip6-loopback",
  "fe00::\tip6-localnet",
  "ff00::\tip6-mcastprefix",
  "ff02::1\tip6-allnodes",
  "ff02::2\tip6-allrouters",
];

/**
 * Returns a container's names for /etc/hosts: the fully qualified name, followed by its first label
 * if it has several (moby libnetwork makeHostsRecs).
 */
export function hostNames(hostname: string, domain: string): string {
  const fqdn = [hostname, domain]
    .map(truncateAtControlChar)
    .filter((part) => part !== "")
    .join(".");
  const dot = fqdn.indexOf(".");
  return dot < 0 ? fqdn : `${fqdn} ${fqdn.slice(0, dot)}`;
}

/**
 * Returns the contents of /etc/hosts: Docker's standard entries, the extra hosts, and one entry
 * with the hostname for each address. An entry for `host-gateway` is repeated for each of
 * the node's `gateways`.
 */
export function hostsFile(
  hostname: string,
  addresses: readonly string[],
  extraHosts: readonly string[],
  gateways: readonly string[],
  hasIpv6 = true,
): string {
  const ownNames = extraHosts.flatMap((line) => readOwnNames(line) ?? []);
  const names = [hostname, ...ownNames].map(truncateAtControlChar).join(" ");
  return joinLines([
    "127.0.0.1\tlocalhost",
    ...(hasIpv6 ? ipv6Hosts : []),
    ...extraHosts
      .filter((line) => readOwnNames(line) === null)
      .map((line) => truncateAtControlChar(line.trim()).replace(/\s+/, "\t"))
      .flatMap((line) =>
        hostGatewayPattern.test(line)
          ? gateways.map((gateway) => line.replace(hostGatewayPattern, gateway))
          : line,
      ),
    ...addresses.map((address) => `${address}\t${names}`),
  ]);
}

/** Returns the contents of /etc/hostname. */
export function hostnameFile(hostname: string): string {
  return joinLines([truncateAtControlChar(hostname)]);
}

export interface ResolvConf {
  readonly nameservers: readonly string[];
  readonly search: readonly string[];
  readonly options: readonly string[];
}

/**
 * Merges a container's DNS settings with the node's. Each field uses the requested values, or the
 * node's values if none were requested.
 */
export function mergeResolvConf(requested: ResolvConf | null, nodeConfig: ResolvConf): ResolvConf {
  const pick = (field: keyof ResolvConf) => {
    const list = requested?.[field] ?? [];
    return list.length > 0 ? list : nodeConfig[field];
  };
  const search = pick("search");
  return {
    nameservers: pick("nameservers"),
    // In Docker, a single "." means that there are no search domains.
    search: search.join() === "." ? [] : search,
    options: pick("options"),
  };
}

/**
 * Returns true if a container can query every server in `nameservers` directly, without the
 * embedded resolver. A loopback address is the container's own if it was requested, and otherwise
 * the node's.
 */
export function canQueryDirectly(nameservers: readonly string[], isRequested: boolean): boolean {
  const isLoopback = (address: string) => address.startsWith("127.") || address === "::1";
  return (
    nameservers.length > 0 &&
    nameservers.every((address) =>
      isLoopback(address) ? isRequested : parseIpv4(address) !== null,
    )
  );
}

/**
 * Returns the contents of /etc/resolv.conf. If `usesResolver` is true, the file names the embedded
 * resolver, which forwards queries to `dns.nameservers`.
 */
export function resolvConfFile(usesResolver: boolean, dns: ResolvConf): string {
  const options =
    usesResolver && !dns.options.some((option) => option.startsWith("ndots:"))
      ? [...dns.options, "ndots:0"]
      : dns.options;
  const nameservers = usesResolver ? [resolverAddress] : dns.nameservers;
  return joinLines([
    ...nameservers.map((address) => `nameserver ${truncateAtControlChar(address)}`),
    ...(dns.search.length > 0 ? [`search ${dns.search.map(truncateAtControlChar).join(" ")}`] : []),
    ...(options.length > 0 ? [`options ${options.map(truncateAtControlChar).join(" ")}`] : []),
  ]);
}

/** Parses a resolv.conf(5) file and ignores unknown lines. */
export function parseResolvConf(text: string): ResolvConf {
  const tokenizedLines = text
    .split("\n")
    .map((line) =>
      line
        .replace(/[#;].*$/, "")
        .trim()
        .split(/\s+/),
    )
    .filter((line) => line.length > 1);
  const linesWithKey = (key: string) => tokenizedLines.filter((line) => line[0] === key);
  return {
    nameservers: linesWithKey("nameserver").flatMap((line) => line[1] ?? []),
    search: linesWithKey("search").at(-1)?.slice(1) ?? [],
    options: linesWithKey("options").flatMap((line) => line.slice(1)),
  };
}

/** Applies the difference between two generated versions of a file to its current text, which may have been edited. */
export function mergeLines(
  current: string,
  before: string,
  after: string,
  position: "append" | "prepend",
): string {
  const split = (text: string) => (text === "" ? [] : text.replace(/\n$/, "").split("\n"));
  const [oldLines, newLines] = [new Set(split(before)), new Set(split(after))];
  const kept = split(current).filter((line) => newLines.has(line) || !oldLines.has(line));
  const present = new Set(kept);
  const added = [...newLines].filter((line) => !oldLines.has(line) && !present.has(line));
  return joinLines(position === "append" ? [...kept, ...added] : [...added, ...kept]);
}

/**
 * Truncates a value at its first control character other than a tab. Earlier releases stored values
 * with line breaks.
 */
function truncateAtControlChar(value: string): string {
  return value.replace(/(?!\t)\p{Cc}.*/su, "");
}

function joinLines(list: readonly string[]): string {
  return list.map((line) => `${line}\n`).join("");
}
