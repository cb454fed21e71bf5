/** The files under /etc that are made for each container: hosts, hostname and resolv.conf. */

import { parseIpv4 } from "../../lib/ipv4.ts";

/** Where the resolver of a networked container listens, inside it. */
export const resolverAddress = "127.0.0.11";

/** Docker's placeholder for the address of the node. */
const hostGatewayWord = /^host-gateway(?=\s)/;

const ipv6Hosts = [
  "::1\tlocalhost ip6-localhost ip6-loopback",
  "fe00::\tip6-localnet",
  "ff00::\tip6-mcastprefix",
  "ff02::1\tip6-allnodes",
  "ff02::2\tip6-allrouters",
];

/** The names of a container in its /etc/hosts: the whole one, and its first part where there are several (moby libnetwork makeHostsRecs). */
export function hostNames(hostname: string, domain: string): string {
  const whole = [hostname, domain]
    .map(withinLine)
    .filter((part) => part !== "")
    .join(".");
  const dot = whole.indexOf(".");
  return dot < 0 ? whole : `${whole} ${whole.slice(0, dot)}`;
}

/** Text of /etc/hosts: docker's own lines, extra ones as given, then each address with the host's names. `gateway` leads to the node. */
export function hostsFile(
  hostname: string,
  addresses: readonly string[],
  extra: readonly string[],
  gateway: string,
  hasIpv6 = true,
): string {
  return lines([
    "127.0.0.1\tlocalhost",
    ...(hasIpv6 ? ipv6Hosts : []),
    ...extra.map((line) =>
      withinLine(line.trim()).replace(hostGatewayWord, gateway).replace(/\s+/, "\t"),
    ),
    ...addresses.map((address) => `${address}\t${withinLine(hostname)}`),
  ]);
}

/** Text of /etc/hostname. */
export function hostnameFile(hostname: string): string {
  return lines([withinLine(hostname)]);
}

export interface ResolvConf {
  readonly nameservers: readonly string[];
  readonly search: readonly string[];
  readonly options: readonly string[];
}

/** The content of a container's resolv.conf: the requested values, and the node's own where none were, field by field. */
export function mergeResolvConf(asked: ResolvConf | null, own: ResolvConf): ResolvConf {
  const pick = (field: keyof ResolvConf) => {
    const list = asked?.[field] ?? [];
    return list.length > 0 ? list : own[field];
  };
  const search = pick("search");
  return {
    nameservers: pick("nameservers"),
    // Docker's way to say that nothing is searched.
    search: search.join() === "." ? [] : search,
    options: pick("options"),
  };
}

/** True when a container without our resolver can ask all of these itself. */
export function canAskItself(nameservers: readonly string[]): boolean {
  return (
    nameservers.length > 0 &&
    nameservers.every((address) => parseIpv4(address) !== null && !address.startsWith("127."))
  );
}

/** Text of /etc/resolv.conf. With `resolver` the container asks ours, which asks `nameservers` itself. */
export function resolvConfFile(resolver: boolean, dns: ResolvConf): string {
  const options =
    resolver && !dns.options.some((option) => option.startsWith("ndots:"))
      ? [...dns.options, "ndots:0"]
      : dns.options;
  const nameservers = resolver ? [resolverAddress] : dns.nameservers;
  return lines([
    ...nameservers.map((address) => `nameserver ${withinLine(address)}`),
    ...(dns.search.length > 0 ? [`search ${dns.search.map(withinLine).join(" ")}`] : []),
    ...(options.length > 0 ? [`options ${options.map(withinLine).join(" ")}`] : []),
  ]);
}

/** Reads a resolv.conf (resolv.conf(5)); what is not understood is left out. */
export function parseResolvConf(text: string): ResolvConf {
  const words = text
    .split("\n")
    .map((line) =>
      line
        .replace(/[#;].*$/, "")
        .trim()
        .split(/\s+/),
    )
    .filter((line) => line.length > 1);
  const of = (key: string) => words.filter((line) => line[0] === key);
  return {
    nameservers: of("nameserver").flatMap((line) => line[1] ?? []),
    search: of("search").at(-1)?.slice(1) ?? [],
    options: of("options").flatMap((line) => line.slice(1)),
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
  const [old, next] = [new Set(split(before)), new Set(split(after))];
  const kept = split(current).filter((line) => next.has(line) || !old.has(line));
  const present = new Set(kept);
  const added = [...next].filter((line) => !old.has(line) && !present.has(line));
  return lines(position === "append" ? [...kept, ...added] : [...added, ...kept]);
}

/** Cuts a value at its first control character other than a tab. Earlier releases stored values with line breaks. */
function withinLine(value: string): string {
  return value.replace(/(?!\t)\p{Cc}.*/su, "");
}

function lines(list: readonly string[]): string {
  return list.map((line) => `${line}\n`).join("");
}
