/** Reads information about the host from the kernel, for `docker info` and for task placement. */

import { createSocket } from "node:dgram";
import { readFileSync } from "node:fs";
import { readFile, statfs } from "node:fs/promises";
import { availableParallelism, machine, networkInterfaces, release, totalmem } from "node:os";
import { meshDevicePrefix } from "../../features/mesh/model/addresses.ts";
import { formatIpv6 } from "../../lib/ipv6.ts";
import type { CgroupSupport } from "../../model/cgroup-support.ts";
import { cgroupSupport } from "../native/cgroup-support.ts";
import { checkStorage, type StorageCheck } from "../native/storage-check.ts";
import { execute } from "../programs/execute.ts";
import { listHostAddresses } from "./shared-address.ts";

/** The timeout for `ip`. */
const ipTimeoutMs = 2_000;
/** How long the output of `ip` is cached, provided that the host's addresses do not change. */
const linksCacheMs = 600_000;
/** An arbitrary port. Connecting a UDP socket requires one, although nothing is sent. */
const anyPort = 9;

/** The device group of the interfaces that the core creates, as `ip` prints it. */
const deviceGroup = String(0x73686f61);
/** The IFA_F flags of an IPv6 address (rtnetlink(7)). */
const ipv6Flags = { temporary: 0x01, duplicate: 0x08, deprecated: 0x20 } as const;

export interface HostInfo {
  readonly kernelVersion: string;
  /** The architecture as `uname -m` prints it. */
  readonly architecture: string;
  readonly operatingSystem: string;
  readonly osVersion: string;
  readonly cpus: number;
  /** The online CPUs and NUMA nodes in the kernel's list format, such as `0-3,8`. */
  readonly onlineCpus: string;
  readonly memoryNodes: string;
  /** The type of the data root's file system as Docker names it, such as `extfs`. */
  readonly fileSystem: string;
  readonly memoryBytes: number;
  readonly cgroups: CgroupSupport;
  readonly storage: StorageCheck;
}

/** Returns the host information that does not change while the daemon runs. */
export async function hostInfo(dataRoot: string, coreBinary: string): Promise<HostInfo> {
  const osRelease = await readFile("/etc/os-release", "utf8").catch(() => "");
  const field = (name: string) =>
    new RegExp(`^${name}="?([^"\n]*)"?$`, "m").exec(osRelease)?.[1] ?? "";
  return {
    kernelVersion: release(),
    architecture: machine(),
    operatingSystem: field("PRETTY_NAME") || "Linux",
    osVersion: field("VERSION_ID"),
    cpus: availableParallelism(),
    onlineCpus: await readOnlineList("cpu", `0-${availableParallelism() - 1}`),
    memoryNodes: await readOnlineList("node", "0"),
    fileSystem: await detectFileSystem(dataRoot),
    memoryBytes: totalmem(),
    cgroups: cgroupSupport(),
    storage: await checkStorage(coreBinary, dataRoot),
  };
}

/** Returns true if IPv4 forwarding is currently enabled in this network namespace. */
export function forwardsIpv4(): boolean {
  return readFileSync("/proc/sys/net/ipv4/ip_forward", "utf8").trim() !== "0";
}

async function readOnlineList(kind: "cpu" | "node", fallback: string): Promise<string> {
  const text = await readFile(`/sys/devices/system/${kind}/online`, "utf8").catch(() => "");
  return text.trim() || fallback;
}

/** Docker's names for the file system types that statfs(2) returns. */
const fileSystems: ReadonlyMap<number, string> = new Map([
  [0xef53, "extfs"],
  [0x58465342, "xfs"],
  [0x9123683e, "btrfs"],
  [0x01021994, "tmpfs"],
  [0x2fc12fc1, "zfs"],
  [0x794c7630, "overlayfs"],
  [0xf2f52010, "f2fs"],
  [0x6969, "nfs"],
]);

async function detectFileSystem(path: string): Promise<string> {
  const { type } = await statfs(path);
  return fileSystems.get(type) ?? "<unknown>";
}

/**
 * Returns the destinations of this namespace's IPv4 routes in CIDR notation (proc(5),
 * /proc/net/route). The default route and routes through Shoal's devices are omitted.
 */
export async function ipv4Routes(
  isOwnDevice: (device: string) => boolean,
): Promise<readonly string[]> {
  const table = await readFile("/proc/net/route", "utf8");
  const routes = table
    .split("\n")
    .slice(1)
    .flatMap((line) => {
      const fields = line.trim().split(/\s+/);
      const [device, destination, , , , , , mask] = fields;
      if (isOwnDevice(device ?? "")) return [];
      if (destination === undefined || mask === undefined || mask === "00000000") return [];
      const prefixLength = Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
      return [`${littleEndianAddress(destination)}/${prefixLength}`];
    });
  return [...new Set(routes)];
}

/**
 * Returns the IPv4 addresses, with prefix lengths, of all interfaces that do not belong to Shoal.
 */
export function connectedNetworks(isOwnDevice: (device: string) => boolean): readonly string[] {
  return Object.entries(networkInterfaces()).flatMap(([name, entries = []]) =>
    isOwnDevice(name)
      ? []
      : entries.flatMap(({ cidr, family }) => (family === "IPv4" ? (cidr ?? []) : [])),
  );
}

/** Returns the names of all host interfaces, including those without an address. */
export async function interfaceNames(): Promise<readonly string[]> {
  const table = await readFile("/proc/self/net/dev", "utf8");
  // The file has two header lines, followed by `NAME: COUNTERS` lines.
  return table
    .split("\n")
    .slice(2)
    .flatMap((line) => /^\s*(.+):/.exec(line)?.[1] ?? []);
}

interface Link {
  readonly kind: string;
}
let linksCache: {
  readonly addresses: string;
  readonly cachedAt: number;
  readonly links: Links;
} | null = null;
type Links = Promise<{
  readonly links: ReadonlyMap<string, Link>;
  readonly sharedAddresses: readonly string[];
}>;
type Interfaces = ReturnType<typeof networkInterfaces>;

/**
 * Returns the cached links. `ip` runs again only if the addresses have changed or after ten minutes,
 * because spawning it costs more than all the daemon's other work for a container.
 */
function currentLinks(interfaces: Interfaces): Links {
  const addresses = JSON.stringify(interfaces);
  const now = performance.now();
  if (
    linksCache === null ||
    linksCache.addresses !== addresses ||
    now - linksCache.cachedAt > linksCacheMs
  ) {
    const links = Promise.all([readLinks(), findSharedAddresses(interfaces)]).then(
      ([byName, sharedAddresses]) => ({ links: byName, sharedAddresses }),
    );
    linksCache = { addresses, cachedAt: now, links };
  }
  return linksCache.links;
}

/**
 * Reads the links with `ip`, because /sys may show another network namespace. Returns an empty map
 * if `ip` fails.
 */
async function readLinks(): Promise<ReadonlyMap<string, Link>> {
  const args = ["-j", "-d", "link", "show"];
  const { problem, stdout } = await execute("ip", args, { timeoutMs: ipTimeoutMs });
  const output = problem === null ? stdout : "";
  const links = (output === "" ? [] : JSON.parse(output)) as readonly {
    readonly ifname?: string;
    readonly group?: string;
    readonly linkinfo?: { readonly info_kind?: string };
  }[];
  return new Map(
    links.flatMap(({ group, ifname, linkinfo }) =>
      ifname === undefined
        ? []
        : [[ifname, { kind: group === deviceGroup ? "shoal" : (linkinfo?.info_kind ?? "device") }]],
    ),
  );
}

async function findSharedAddresses(interfaces: Interfaces): Promise<readonly string[]> {
  const entries = Object.values(interfaces).flatMap((list) => list ?? []);
  if (!entries.some(({ netmask }) => netmask === "255.255.255.255")) return [];
  // Shoal adds the address with `ip`, so a host without that program has none.
  const addresses = await listHostAddresses().catch(() => []);
  return addresses.filter(({ isShared }) => isShared).map(({ ip }) => ip);
}

export interface HostInterface {
  readonly name: string;
  /**
   * The link type from the kernel, such as "bridge", "veth" or "vxlan". It is "device" for a
   * network card and "shoal" for one of Shoal's interfaces.
   */
  readonly kind: string;
  /** The IPv4 addresses, and the stable global and unique local IPv6 addresses. */
  readonly addresses: readonly string[];
  /** The temporary and deprecated IPv6 addresses, which the host will give up. */
  readonly expiringAddresses?: readonly string[];
}

/**
 * Returns the interfaces in this namespace that have an address, except the loopback. The swarm's
 * shared address is omitted, because it moves between nodes.
 */
export async function listInterfaces(): Promise<readonly HostInterface[]> {
  const interfaces = networkInterfaces();
  const { links, sharedAddresses } = await currentLinks(interfaces);
  // The file is missing if the kernel has no IPv6.
  const ipv6 = parseIpv6Table(await readFile("/proc/self/net/if_inet6", "utf8").catch(() => ""));
  return Object.entries(interfaces).flatMap(([name, entries]) => {
    const all = (entries ?? [])
      .filter(
        ({ address, family, internal }) => !internal && (family === "IPv4" || ipv6.has(address)),
      )
      .map((entry) => entry.address)
      .filter((address) => !sharedAddresses.includes(address));
    const addresses = all.filter((address) => ipv6.get(address) !== "expiring");
    const expiringAddresses = all.filter((address) => ipv6.get(address) === "expiring");
    const kind = name.startsWith(meshDevicePrefix) ? "shoal" : (links.get(name)?.kind ?? "device");
    return all.length === 0 ? [] : [{ name, kind, addresses, expiringAddresses }];
  });
}

/** Returns the usable addresses of global scope in the text of /proc/net/if_inet6. */
export function parseIpv6Table(table: string): ReadonlyMap<string, "stable" | "expiring"> {
  return new Map(
    table.split("\n").flatMap((line) => {
      const [, digits, flagDigits] = /^([0-9a-f]{32}) \S+ \S+ 00 (\S+)/.exec(line) ?? [];
      const flags = Number.parseInt(flagDigits ?? "", 16);
      if (digits === undefined || (flags & ipv6Flags.duplicate) !== 0) return [];
      const isExpiring = (flags & (ipv6Flags.temporary | ipv6Flags.deprecated)) !== 0;
      return [[formatIpv6(BigInt(`0x${digits}`)), isExpiring ? "expiring" : "stable"] as const];
    }),
  );
}

/**
 * Returns the source address of the route to `host`, or null if there is no route. No packet is
 * sent.
 */
export async function findSourceAddress(host: string): Promise<string | null> {
  const socket = createSocket(host.includes(":") ? "udp6" : "udp4");
  try {
    return await new Promise((resolve) => {
      socket.once("error", () => resolve(null));
      socket.once("connect", () => resolve(socket.address().address));
      socket.connect(anyPort, host);
    });
  } finally {
    socket.close();
  }
}

/** Converts an address of /proc/net/route to dotted notation. */
export function littleEndianAddress(hex: string): string {
  const value = Number.parseInt(hex, 16);
  return [0, 8, 16, 24].map((shift) => (value >>> shift) & 0xff).join(".");
}
