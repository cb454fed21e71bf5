/**
 * The network of netns machines. Each storage path has one switch namespace, and each machine
 * connects to its bridge, directly or through a router (uplink.ts).
 *
 * The host also has a link to the switch, so that its browser and tools can reach the machines.
 * That link is the only change to the host's namespace, and it is created only if no host route
 * overlaps the subnet.
 *
 * Namespaces are pinned under /run/netns, so that `nsenter --net=/run/netns/NAME` can enter them.
 * `ip netns add` is not used, because it would leave /run/netns mounted on itself.
 */
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../../lib/errors.ts";
import {
  getGatewayAddress,
  getHostAddress,
  getIpv6Address,
  getMachineSubnet,
  ipv6PrefixLength,
  parseAddress,
  type Subnet,
  subnetsOverlap,
} from "../address-pool.ts";
import { checkPrivateNetwork } from "../behind.ts";
import { run, runOrThrow } from "../process.ts";
import type { MachineRecord } from "../record.ts";

const pinDirectory = "/run/netns";

/** The bridge inside the switch namespace. */
export const bridgeName = "br0";

/** The switch's end of the link to the host. */
const hostPort = "box";

/** Returns the name of the host's interface to a switch. */
export function hostInterface(storageHash: string): string {
  return `shoal-${storageHash}`;
}
/** Returns the name of the switch namespace of a storage path. */
export function switchName(storageHash: string): string {
  return `shsw-${storageHash}`;
}
/** Returns the name of a machine's network namespace. */
export function machineNetnsName(storageHash: string, index: number): string {
  return `shm-${storageHash}-${index}`;
}
/** Returns the name of the network namespace of a machine's router. */
export function routerNetnsName(storageHash: string, index: number): string {
  return `shr-${storageHash}-${index}`;
}
/**
 * Returns the name of the switch's end of a machine's veth pair. It uses the index because
 * interface names are limited to 15 bytes.
 */
export function portName(index: number): string {
  return `v${index}`;
}
/** Returns the path of a pinned namespace, for nsenter. */
export function netnsFile(name: string): string {
  return join(pinDirectory, name);
}
/**
 * Returns a machine's MAC address. It never changes, so that neighbors can reach the machine
 * immediately after a restart.
 */
export function machineMac(storageHash: string, index: number): string {
  const bytes = [
    0x02,
    0x53,
    Number.parseInt(storageHash.slice(0, 2), 16),
    Number.parseInt(storageHash.slice(2, 4), 16),
    Math.floor(index / 256) % 256,
    index % 256,
  ];
  return bytes.map((byte) => byte.toString(16).padStart(2, "0")).join(":");
}

/** Returns whether a network interface of this host, by default a new one, can have IPv6 addresses. */
export function hostHasIpv6(device = "default"): boolean {
  const file = `/proc/sys/net/ipv6/conf/${device}/disable_ipv6`;
  return existsSync(file) && readFileSync(file, "utf8").trim() === "0";
}

/** Throws `invalid` or `failed-precondition` if this host cannot provide the machine's network. */
export function checkNetwork(machine: MachineRecord): void {
  checkPrivateNetwork(machine);
  if (machine.behind !== "ipv6-only" || hostHasIpv6()) return;
  throw failure(
    "failed-precondition",
    "--behind ipv6-only needs IPv6, which is disabled on this host; enable it, or use another host",
  );
}

/** Creates the switch and the host's link to it, unless they exist. */
export async function createNetwork(storageHash: string, machine: MachineRecord): Promise<void> {
  const [subnet, device] = [getMachineSubnet(machine), hostInterface(storageHash)];
  await createSwitch(switchName(storageHash), subnet);
  await connectHost(switchName(storageHash), device, subnet);
  if (!hostHasIpv6(device)) return;
  const address = `${getIpv6Address(subnet, getHostAddress(subnet))}/${ipv6PrefixLength}`;
  await runOrThrow(`assigning the IPv6 address of ${device}`, [
    ...["ip", "addr", "replace", address, "dev", device, "nodad"],
  ]);
}

async function createSwitch(name: string, subnet: Subnet): Promise<void> {
  await pinNamespace(name);
  const links = await runInNamespace(name, ["ip", "-o", "link", "show", "dev", bridgeName]);
  if (links.code === 0) return;
  const gateway = getGatewayAddress(subnet);
  const ipv6Gateway = `${getIpv6Address(subnet, gateway)}/${ipv6PrefixLength}`;
  await runIpBatch(name, `creating switch ${name}`, [
    "link set lo up",
    `link add ${bridgeName} type bridge forward_delay 0`,
    `addr add ${gateway}/${subnet.prefixLength} dev ${bridgeName}`,
    ...(hostHasIpv6() ? [`addr add ${ipv6Gateway} dev ${bridgeName} nodad`] : []),
    `link set ${bridgeName} up`,
  ]);
  // Make the switch reject external destinations immediately. DNS and registry requests would
  // otherwise wait for a timeout.
  const settings = [
    "echo 1 > ipv4/ip_forward; echo 0 > ipv4/icmp_ratelimit",
    ...(hostHasIpv6() ? ["echo 1 > ipv6/conf/all/forwarding; echo 0 > ipv6/icmp/ratelimit"] : []),
  ];
  const shell = ["sh", "-c", `cd /proc/sys/net && { ${settings.join("; ")}; }`];
  await runOrThrow(`creating switch ${name}`, [
    "nsenter",
    `--net=${netnsFile(name)}`,
    "--",
    ...shell,
  ]);
}

/**
 * Connects the host to the switch, unless it is already connected or one of its routes overlaps the
 * subnet.
 */
async function connectHost(switchNetns: string, device: string, subnet: Subnet): Promise<void> {
  const operation = `connecting this host to ${switchNetns}`;
  if ((await listHostSubnets()).some((route) => subnetsOverlap(subnet, route))) return;
  await runOrThrow(operation, [
    ...["ip", "link", "add", "name", device, "type", "veth"],
    ...["peer", "name", hostPort, "netns", netnsFile(switchNetns)],
  ]);
  await runIpBatch(switchNetns, operation, [`link set ${hostPort} master ${bridgeName} up`]);
  await runOrThrow(operation, [
    "ip",
    "addr",
    "add",
    `${getHostAddress(subnet)}/${subnet.prefixLength}`,
    "dev",
    device,
  ]);
  await runOrThrow(operation, ["ip", "link", "set", device, "up"]);
}

/** Returns the destinations of the host's routes, apart from the default route. */
export async function listHostSubnets(): Promise<readonly Subnet[]> {
  const command = ["ip", "-4", "-o", "route", "show", "table", "all"];
  const routes = await runOrThrow("listing this host's routes", command);
  return routes.split("\n").flatMap((line) => {
    const [, address, length = 32] =
      /^(?:local |broadcast |unreachable )?([\d.]+)(?:\/(\d+))?/.exec(line) ?? [];
    return address === undefined
      ? []
      : { base: parseAddress(address), prefixLength: Number(length) };
  });
}

/** Returns a warning if the host has no link to the machines of a storage path, or null. */
export async function findHostLinkProblem(
  storageHash: string,
  machine: MachineRecord,
): Promise<string | null> {
  if ((await run(["ip", "link", "show", "dev", hostInterface(storageHash)])).code === 0)
    return null;
  return `From this host, ${machine.address} does not lead to machine ${machine.name}, because another storage path or route uses its subnet. Create the machines with another --subnet.`;
}

/** Removes the host's link, if it exists. */
export async function disconnectHost(device: string): Promise<void> {
  const result = await run(["ip", "link", "del", device]);
  if (result.code !== 0 && !result.stderr.includes("Cannot find device")) {
    throw failure("internal", `removing ${device}: ${result.stderr.trim()}`);
  }
}

/**
 * Brings a port down, so that its machine can send no more packets. A missing port is not an error.
 */
export async function disablePort(switchNetns: string, port: string): Promise<void> {
  if (!isPinned(switchNetns)) return;
  const result = await runInNamespace(switchNetns, ["ip", "link", "set", port, "down"]);
  if (result.code !== 0 && !result.stderr.includes("Cannot find device")) {
    throw failure("internal", `disconnecting ${port} from ${switchNetns}: ${result.stderr.trim()}`);
  }
}

/** Removes a port, if it exists. */
export async function removePort(switchNetns: string, port: string): Promise<void> {
  if (!isPinned(switchNetns)) return;
  const result = await runInNamespace(switchNetns, ["ip", "link", "del", port]);
  if (result.code !== 0 && !result.stderr.includes("Cannot find device")) {
    throw failure("internal", `removing ${port} from ${switchNetns}: ${result.stderr.trim()}`);
  }
}

/** Removes a pinned namespace, if it exists. */
export async function unpinNamespace(name: string): Promise<void> {
  const file = netnsFile(name);
  if (!existsSync(file)) return;
  if (isPinned(name)) await run(["umount", "--lazy", file]);
  if (isPinned(name)) {
    // The first `ip netns add` on the host mounts the directory on itself, which hides the mounts
    // below it. Removing the file from another mount namespace also detaches those hidden mounts.
    const script = 'umount --lazy "$1"; while umount --lazy "$2"; do :; done; rm "$2"';
    await runOrThrow(`unpinning ${file}`, [
      "unshare",
      "--mount",
      "sh",
      "-c",
      script,
      "sh",
      pinDirectory,
      file,
    ]);
  }
  await rm(file, { force: true });
  try {
    rmdirSync(pinDirectory);
  } catch (error) {
    // Keep the directory if it holds other namespaces or is a mount point.
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (!["ENOTEMPTY", "EBUSY", "ENOENT"].includes(code)) throw error;
  }
}

/**
 * Returns whether a namespace is mounted on its file. After a crash, the file can exist without the
 * mount.
 */
export function isPinned(name: string): boolean {
  const file = netnsFile(name);
  return readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .some((line) => line.split(" ")[4] === file);
}

/** Runs a host command in the given network namespace. All other namespaces are unchanged. */
export async function runInNamespace(
  name: string,
  argv: readonly string[],
  input: string = "",
): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  return await run(["nsenter", `--net=${netnsFile(name)}`, "--", ...argv], input);
}

/** Runs `ip` commands in a network namespace, and stops at the first that fails. */
export async function runIpBatch(
  name: string,
  operation: string,
  lines: readonly string[],
): Promise<void> {
  await runOrThrow(
    operation,
    ["nsenter", `--net=${netnsFile(name)}`, "--", "ip", "-batch", "-"],
    `${lines.join("\n")}\n`,
  );
}

/** Creates a network namespace unless it exists. */
export async function pinNamespace(name: string): Promise<void> {
  if (isPinned(name)) return;
  mkdirSync(pinDirectory, { recursive: true, mode: 0o755 });
  closeSync(openSync(netnsFile(name), "a", 0o444));
  await runOrThrow(`creating network namespace ${name}`, [
    "unshare",
    `--net=${netnsFile(name)}`,
    "--",
    "true",
  ]);
}
