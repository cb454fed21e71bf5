/** Facts about this machine, read from the kernel: for `docker info` and for placement. */

import { execFile } from "node:child_process";
import { createSocket } from "node:dgram";
import { readFileSync } from "node:fs";
import { readFile, statfs } from "node:fs/promises";
import { availableParallelism, machine, networkInterfaces, release, totalmem } from "node:os";
import type { CgroupSupport } from "../../model/cgroup-support.ts";
import { cgroupSupport } from "../native/cgroup-support.ts";
import { checkStorage, type StorageCheck } from "../native/storage-check.ts";

/** How long `ip` may take. */
const ipTimeoutMs = 2_000;
/** How long its answer holds while addresses stay the same. */
const linksFreshMs = 60_000;
/** A connected UDP socket has a port, though nothing is sent to it. */
const anyPort = 9;

/** The device group of the interfaces that the core creates, as `ip` prints it. */
const deviceGroup = String(0x73686f61);

export interface HostInfo {
  readonly kernelVersion: string;
  /** As `uname -m`. */
  readonly architecture: string;
  readonly operatingSystem: string;
  readonly osVersion: string;
  readonly cpus: number;
  /** Numbers of the processors and of the memory's nodes, as the kernel lists them: `0-3,8`. */
  readonly processors: string;
  readonly memoryNodes: string;
  /** The file system of the data root, in docker's word: `extfs`. */
  readonly fileSystem: string;
  readonly memoryBytes: number;
  readonly cgroups: CgroupSupport;
  readonly storage: StorageCheck;
}

/** Facts that do not change while the daemon runs. */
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
    processors: await online("cpu", `0-${availableParallelism() - 1}`),
    memoryNodes: await online("node", "0"),
    fileSystem: await fileSystemOf(dataRoot),
    memoryBytes: totalmem(),
    cgroups: cgroupSupport(),
    storage: await checkStorage(coreBinary, dataRoot),
  };
}

/** Whether this network namespace forwards IPv4 packets at the moment. */
export function forwardsIpv4(): boolean {
  return readFileSync("/proc/sys/net/ipv4/ip_forward", "utf8").trim() !== "0";
}

async function online(kind: "cpu" | "node", otherwise: string): Promise<string> {
  const text = await readFile(`/sys/devices/system/${kind}/online`, "utf8").catch(() => "");
  return text.trim() || otherwise;
}

/** Docker's words for the numbers that statfs(2) tells. */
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

async function fileSystemOf(path: string): Promise<string> {
  const { type } = await statfs(path);
  return fileSystems.get(type) ?? "<unknown>";
}

/** Destinations of this namespace's IPv4 routes as CIDR (proc(5), /proc/net/route), without the default route and those through our own devices. */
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
      const bits = Number.parseInt(mask, 16).toString(2).replaceAll("0", "").length;
      return [`${littleEndianAddress(destination)}/${bits}`];
    });
  return [...new Set(routes)];
}

/** Returns the IPv4 addresses of the other interfaces with their prefix lengths. */
export function connectedNetworks(isOwnDevice: (device: string) => boolean): readonly string[] {
  return Object.entries(networkInterfaces()).flatMap(([name, entries = []]) =>
    isOwnDevice(name)
      ? []
      : entries.flatMap(({ cidr, family }) => (family === "IPv4" ? (cidr ?? []) : [])),
  );
}

/** Names of this machine's interfaces, also of those without an address. */
export async function interfaceNames(): Promise<readonly string[]> {
  const table = await readFile("/proc/self/net/dev", "utf8");
  // Two lines of heading, then `NAME: COUNTERS`.
  return table
    .split("\n")
    .slice(2)
    .flatMap((line) => /^\s*(.+):/.exec(line)?.[1] ?? []);
}

interface Link {
  readonly kind: string;
}
let known: { readonly addresses: string; readonly at: number; readonly links: Links } | null = null;
type Links = Promise<ReadonlyMap<string, Link>>;

/** Starting a process costs a daemon more than all else it does for a container: `ip` is asked again when addresses changed, or after a minute. */
function currentLinks(): Links {
  const addresses = JSON.stringify(networkInterfaces());
  const now = performance.now();
  if (known === null || known.addresses !== addresses || now - known.at > linksFreshMs) {
    known = { addresses, at: now, links: readLinks() };
  }
  return known.links;
}

/** By `ip`, because /sys may show another network namespace's interfaces. Empty when it fails. */
async function readLinks(): Links {
  const out = await new Promise<string>((resolve) => {
    const args = ["-j", "-d", "link", "show"];
    execFile("ip", args, { timeout: ipTimeoutMs }, (error, text) => resolve(error ? "" : text));
  });
  const links = (out === "" ? [] : JSON.parse(out)) as readonly {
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

export interface HostInterface {
  readonly name: string;
  /** As the kernel says: "device" for a network card, else bridge, veth, vxlan, … For a bridge of Shoal it is "shoal". */
  readonly kind: string;
  /** IPv4, dotted. */
  readonly addresses: readonly string[];
}

/** Interfaces of this namespace that have an IPv4 address, without the loopback. */
export async function ipv4Interfaces(): Promise<readonly HostInterface[]> {
  const links = await currentLinks();
  return Object.entries(networkInterfaces()).flatMap(([name, entries]) => {
    const addresses = (entries ?? [])
      .filter((entry) => entry.family === "IPv4" && !entry.internal)
      .map((entry) => entry.address);
    return addresses.length === 0
      ? []
      : [{ name, kind: links.get(name)?.kind ?? "device", addresses }];
  });
}

/** The address of this machine from which `host` is reached; null when there is no way to it. Sends nothing. */
export async function addressTowards(host: string): Promise<string | null> {
  const socket = createSocket("udp4");
  try {
    return await new Promise((resolve) => {
      socket.once("error", () => resolve(null));
      socket.connect(anyPort, host, () => resolve(socket.address().address));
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
