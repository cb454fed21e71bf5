/**
 * The network of netns machines. Each storage path has one switch namespace, and each machine
 * connects to its bridge with a veth pair.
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
import { failure } from "../../lib/errors.ts";
import { getHostAddress, parseAddress, type Subnet, subnetsOverlap } from "../address-pool.ts";
import { run, runOrThrow } from "../process.ts";

const pinDirectory = "/run/netns";

/** The bridge inside the switch namespace. */
export const bridgeName = "br0";
/** The name of the network interface inside a machine. */
const machineInterface = "eth0";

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

/** Creates the switch unless it exists. `gateway` and `prefixLength` form its address. */
export async function createSwitch(
  name: string,
  gateway: string,
  prefixLength: number,
): Promise<void> {
  await pinNamespace(name);
  const links = await runInNamespace(name, ["ip", "-o", "link", "show", "dev", bridgeName]);
  if (links.code === 0) return;
  await runIpBatch(name, `creating switch ${name}`, [
    "link set lo up",
    `link add ${bridgeName} type bridge forward_delay 0`,
    `addr add ${gateway}/${prefixLength} dev ${bridgeName}`,
    `link set ${bridgeName} up`,
  ]);
  // Make the switch reject external destinations immediately. DNS and registry requests would
  // otherwise wait for a timeout.
  const settings = "echo 1 > ip_forward; echo 0 > icmp_ratelimit";
  const shell = ["sh", "-c", `cd /proc/sys/net/ipv4 && { ${settings}; }`];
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
export async function connectHost(
  switchNetns: string,
  device: string,
  subnet: Subnet,
): Promise<void> {
  const operation = `connecting this host to ${switchNetns}`;
  const routes = await runOrThrow(operation, ["ip", "-4", "-o", "route", "show", "table", "all"]);
  const overlapsHostRoute = routes.split("\n").some((line) => {
    const target = /^(?:local |broadcast |unreachable )?([\d.]+)(?:\/(\d+))?/.exec(line);
    if (target?.[1] === undefined) return false;
    return subnetsOverlap(subnet, {
      base: parseAddress(target[1]),
      prefixLength: Number(target[2] ?? 32),
    });
  });
  if (overlapsHostRoute) return;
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

/** Removes the host's link, if it exists. */
export async function disconnectHost(device: string): Promise<void> {
  const result = await run(["ip", "link", "del", device]);
  if (result.code !== 0 && !result.stderr.includes("Cannot find device")) {
    throw failure("internal", `removing ${device}: ${result.stderr.trim()}`);
  }
}

export interface MachinePort {
  readonly switchName: string;
  readonly netns: string;
  readonly index: number;
  readonly address: string;
  readonly prefixLength: number;
  readonly gateway: string;
  readonly mac: string;
}

/**
 * Creates a machine's namespace, connects it to the switch and assigns its address. Any previous
 * namespace and port are removed first.
 */
export async function connectMachine(port: MachinePort): Promise<void> {
  await disconnectMachine(port.switchName, port.netns, port.index);
  await pinNamespace(port.netns);
  const switchPort = portName(port.index);
  await runIpBatch(port.switchName, `connecting ${port.netns} to ${port.switchName}`, [
    `link add name ${switchPort} type veth peer name ${machineInterface} address ${port.mac} netns ${netnsFile(port.netns)}`,
    `link set ${switchPort} master ${bridgeName} up`,
  ]);
  await runIpBatch(port.netns, `assigning the address of ${port.netns}`, [
    "link set lo up",
    `addr add ${port.address}/${port.prefixLength} dev ${machineInterface}`,
    `link set ${machineInterface} up`,
    `route add default via ${port.gateway}`,
  ]);
}

/** Creates a tap port for a virtual machine, which QEMU opens by name. */
export async function createTapPort(switchNetns: string, port: string): Promise<void> {
  await removePort(switchNetns, port);
  await runIpBatch(switchNetns, `creating port ${port} of ${switchNetns}`, [
    `tuntap add dev ${port} mode tap`,
    `link set ${port} master ${bridgeName} up`,
  ]);
}

/** Removes a machine's port and namespace, if they exist. */
export async function disconnectMachine(
  switchNetns: string,
  netns: string,
  index: number,
): Promise<void> {
  await removePort(switchNetns, portName(index));
  await unpinNamespace(netns);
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

async function runIpBatch(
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

async function pinNamespace(name: string): Promise<void> {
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
