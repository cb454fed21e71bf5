/**
 * The network of netns machines: one switch namespace for each storage path, a veth from each machine into its bridge.
 *
 * The box itself has one link to the switch, so that its browser and its tools reach the machines' addresses: the one thing that is
 * made in its own namespace, and only while nothing else there uses the subnet.
 * Namespaces are pinned under /run/netns, so that `nsenter --net=/run/netns/NAME` reaches them; `ip netns add` is not used,
 * because it would leave /run/netns mounted on itself.
 */
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmdirSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { getHostAddress, overlap, parseAddress, type Subnet } from "../address-pool.ts";
import { must, run } from "../process.ts";

const pinDirectory = "/run/netns";

/** The bridge inside the switch namespace. */
export const bridgeName = "br0";
/** The machine's interface inside the machine. */
const machineInterface = "eth0";

/** The switch's end of the link to the box. */
const boxPort = "box";

/** Name of the box's own interface to a switch. */
export function boxInterface(storageHash: string): string {
  return `shoal-${storageHash}`;
}
/** Name of the switch namespace of a storage path. */
export function switchName(storageHash: string): string {
  return `shsw-${storageHash}`;
}
/** Name of a machine's namespace. */
export function machineNetnsName(storageHash: string, index: number): string {
  return `shm-${storageHash}-${index}`;
}
/** Name of the switch's end of a machine's veth: by index, for an interface name has at most 15 bytes. */
export function portName(index: number): string {
  return `v${index}`;
}
/** File to give to nsenter. */
export function netnsFile(name: string): string {
  return join(pinDirectory, name);
}
/** Fixed for a machine's life, so that its neighbours find it again at once after a power cut. */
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

/** Makes the switch when it is not there. `gateway` is its address, with the prefix length of the subnet. */
export async function makeSwitch(
  name: string,
  gateway: string,
  prefixLength: number,
): Promise<void> {
  await pin(name);
  const links = await inside(name, ["ip", "-o", "link", "show", "dev", bridgeName]);
  if (links.code === 0) return;
  await batch(name, `making switch ${name}`, [
    "link set lo up",
    `link add ${bridgeName} type bridge forward_delay 0`,
    `addr add ${gateway}/${prefixLength} dev ${bridgeName}`,
    `link set ${bridgeName} up`,
  ]);
  // Says at once that there is no way to the rest of the world: names and registries would otherwise be waited for.
  const settings = "echo 1 > ip_forward; echo 0 > icmp_ratelimit";
  const shell = ["sh", "-c", `cd /proc/sys/net/ipv4 && { ${settings}; }`];
  await must(`making switch ${name}`, ["nsenter", `--net=${netnsFile(name)}`, "--", ...shell]);
}

/** Connects the box to the switch, unless it is or one of its own routes uses the subnet. */
export async function linkBox(switchNetns: string, device: string, subnet: Subnet): Promise<void> {
  const doing = `connecting this box to ${switchNetns}`;
  const routes = await must(doing, ["ip", "-4", "-o", "route", "show", "table", "all"]);
  const isUsed = routes.split("\n").some((line) => {
    const target = /^(?:local |broadcast |unreachable )?([\d.]+)(?:\/(\d+))?/.exec(line);
    if (target?.[1] === undefined) return false;
    return overlap(subnet, {
      base: parseAddress(target[1]),
      prefixLength: Number(target[2] ?? 32),
    });
  });
  if (isUsed) return;
  await must(doing, [
    ...["ip", "link", "add", "name", device, "type", "veth"],
    ...["peer", "name", boxPort, "netns", netnsFile(switchNetns)],
  ]);
  await batch(switchNetns, doing, [`link set ${boxPort} master ${bridgeName} up`]);
  await must(doing, [
    "ip",
    "addr",
    "add",
    `${getHostAddress(subnet)}/${subnet.prefixLength}`,
    "dev",
    device,
  ]);
  await must(doing, ["ip", "link", "set", device, "up"]);
}

/** Takes the box's link away. Fine when there is none. */
export async function unlinkBox(device: string): Promise<void> {
  const removed = await run(["ip", "link", "del", device]);
  if (removed.code !== 0 && !removed.stderr.includes("Cannot find device")) {
    throw failure("internal", `removing ${device}: ${removed.stderr.trim()}`);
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

/** A fresh namespace for a machine, connected to the switch and addressed. What was there before is taken away. */
export async function plugIn(port: MachinePort): Promise<void> {
  await unplug(port.switchName, port.netns, port.index);
  await pin(port.netns);
  const outer = portName(port.index);
  await batch(port.switchName, `connecting ${port.netns} to ${port.switchName}`, [
    `link add name ${outer} type veth peer name ${machineInterface} address ${port.mac} netns ${netnsFile(port.netns)}`,
    `link set ${outer} master ${bridgeName} up`,
  ]);
  await batch(port.netns, `addressing ${port.netns}`, [
    "link set lo up",
    `addr add ${port.address}/${port.prefixLength} dev ${machineInterface}`,
    `link set ${machineInterface} up`,
    `route add default via ${port.gateway}`,
  ]);
}

/** A fresh port for a virtual machine: a tap, which QEMU opens by its name. */
export async function plugInTap(switchNetns: string, port: string): Promise<void> {
  await unplugPort(switchNetns, port);
  await batch(switchNetns, `making port ${port} of ${switchNetns}`, [
    `tuntap add dev ${port} mode tap`,
    `link set ${port} master ${bridgeName} up`,
  ]);
}

/** Takes a machine's port and namespace away. Fine when they are not there. */
export async function unplug(switchNetns: string, netns: string, index: number): Promise<void> {
  await unplugPort(switchNetns, portName(index));
  await unpin(netns);
}

/** Sets a port down, so that nothing more leaves its machine. It is not an error if the port is gone. */
export async function cutPort(switchNetns: string, port: string): Promise<void> {
  if (!isPinned(switchNetns)) return;
  const cut = await inside(switchNetns, ["ip", "link", "set", port, "down"]);
  if (cut.code !== 0 && !cut.stderr.includes("Cannot find device")) {
    throw failure("internal", `disconnecting ${port} from ${switchNetns}: ${cut.stderr.trim()}`);
  }
}

/** Takes a port away. Fine when it is not there. */
export async function unplugPort(switchNetns: string, port: string): Promise<void> {
  if (!isPinned(switchNetns)) return;
  const removed = await inside(switchNetns, ["ip", "link", "del", port]);
  if (removed.code !== 0 && !removed.stderr.includes("Cannot find device")) {
    throw failure("internal", `removing ${port} from ${switchNetns}: ${removed.stderr.trim()}`);
  }
}

/** Takes a pinned namespace away. Fine when it is not there. */
export async function unpin(name: string): Promise<void> {
  const file = netnsFile(name);
  if (!existsSync(file)) return;
  if (isPinned(name)) await run(["umount", "--lazy", file]);
  if (isPinned(name)) {
    // The box's first `ip netns add` mounts the directory on itself, which hides the mounts below. A file that is removed
    // from another mount namespace loses those, too.
    const script = 'umount --lazy "$1"; while umount --lazy "$2"; do :; done; rm "$2"';
    await must(`unpinning ${file}`, [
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
    // Others' namespaces, or somebody's mount: the directory is theirs then.
    const code = (error as NodeJS.ErrnoException).code ?? "";
    if (!["ENOTEMPTY", "EBUSY", "ENOENT"].includes(code)) throw error;
  }
}

/** Whether a namespace is mounted on its file (a crash can leave the file alone). */
export function isPinned(name: string): boolean {
  const file = netnsFile(name);
  return readFileSync("/proc/self/mountinfo", "utf8")
    .split("\n")
    .some((line) => line.split(" ")[4] === file);
}

/** Runs a program of this box in the named namespace, and nothing but its network changed. */
export async function inside(
  name: string,
  argv: readonly string[],
  input: string = "",
): Promise<{ readonly code: number; readonly stdout: string; readonly stderr: string }> {
  return await run(["nsenter", `--net=${netnsFile(name)}`, "--", ...argv], input);
}

async function batch(name: string, doing: string, lines: readonly string[]): Promise<void> {
  await must(
    doing,
    ["nsenter", `--net=${netnsFile(name)}`, "--", "ip", "-batch", "-"],
    `${lines.join("\n")}\n`,
  );
}

async function pin(name: string): Promise<void> {
  if (isPinned(name)) return;
  mkdirSync(pinDirectory, { recursive: true, mode: 0o755 });
  closeSync(openSync(netnsFile(name), "a", 0o444));
  await must(`making network namespace ${name}`, [
    "unshare",
    `--net=${netnsFile(name)}`,
    "--",
    "true",
  ]);
}
