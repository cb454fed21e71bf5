/** Connects a machine to the switch, either directly or through its router, and disconnects it. */
import { getInterfaceAddresses, hasRouter } from "../behind.ts";
import type { MachineRecord } from "../record.ts";
import {
  bridgeName,
  hostHasIpv6,
  machineMac,
  machineNetnsName,
  netnsFile,
  pinNamespace,
  portName,
  removePort,
  routerNetnsName,
  runIpBatch,
  switchName,
  unpinNamespace,
} from "./network.ts";
import { createRouter, routerPort, routerPortCommands, routerUplink } from "./router.ts";

/** The name of the network interface inside a machine. */
const machineInterface = "eth0";
/** The kernel's default for the number of segments in one packet (GSO_MAX_SEGS). */
const segmentsDefault = 65_535;

/** The device at the other end of a machine's interface, and the namespace that holds it. */
export interface Uplink {
  readonly netns: string;
  readonly device: string;
}

/**
 * Creates a machine's namespace, connects it and assigns its addresses. Any previous namespace and
 * port are removed first.
 */
export async function connectMachine(storageHash: string, machine: MachineRecord): Promise<void> {
  const netns = machineNetnsName(storageHash, machine.index);
  const peer = `name ${machineInterface} address ${machineMac(storageHash, machine.index)}`;
  await disconnectMachine(storageHash, machine);
  await pinNamespace(netns);
  await createUplink(
    storageHash,
    machine,
    (device) => `link add name ${device} type veth peer ${peer} netns ${netnsFile(netns)}`,
  );
  await runIpBatch(netns, `assigning the address of ${netns}`, [
    "link set lo up",
    `link set ${machineInterface} up`,
    ...getInterfaceCommands(machine),
  ]);
}

/** Creates the tap device of a virtual machine, which QEMU opens by name. */
export async function connectGuest(storageHash: string, machine: MachineRecord): Promise<Uplink> {
  await disconnectMachine(storageHash, machine);
  return await createUplink(storageHash, machine, (device) => `tuntap add dev ${device} mode tap`);
}

/** Returns the `ip` commands that assign the addresses and routes inside a machine. */
export function getInterfaceCommands(machine: MachineRecord): readonly string[] {
  return getInterfaceAddresses(machine, hostHasIpv6()).flatMap(({ cidr, gateway }) => [
    `addr add ${cidr} dev ${machineInterface}${cidr.includes(":") ? " nodad" : ""}`,
    `route add default via ${gateway}`,
  ]);
}

/** Removes a machine's port, router and namespace, if they exist. */
export async function disconnectMachine(
  storageHash: string,
  { index }: MachineRecord,
): Promise<void> {
  await removePort(switchName(storageHash), portName(index));
  await unpinNamespace(routerNetnsName(storageHash, index));
  await unpinNamespace(machineNetnsName(storageHash, index));
}

/**
 * Sets whether a netns machine may send many segments as one large packet. Without this offload,
 * the switch sees packets of the size that they would have on a wire.
 */
export async function setSegmentationOffload(
  storageHash: string,
  machine: MachineRecord,
  isEnabled: boolean,
): Promise<void> {
  const [netns, device] = hasRouter(machine)
    ? [routerNetnsName(storageHash, machine.index), routerUplink]
    : [machineNetnsName(storageHash, machine.index), machineInterface];
  await runIpBatch(netns, `setting the segmentation offload of ${machine.name}`, [
    `link set ${device} gso_max_segs ${isEnabled ? segmentsDefault : 1}`,
  ]);
}

async function createUplink(
  storageHash: string,
  machine: MachineRecord,
  getCreateCommand: (device: string) => string,
): Promise<Uplink> {
  const operation = `connecting machine ${machine.name}`;
  if (hasRouter(machine)) {
    const netns = await createRouter(storageHash, machine);
    await runIpBatch(netns, operation, [getCreateCommand(routerPort), ...routerPortCommands]);
    return { netns, device: routerPort };
  }
  const [netns, device] = [switchName(storageHash), portName(machine.index)];
  await runIpBatch(netns, operation, [
    getCreateCommand(device),
    `link set ${device} master ${bridgeName} up`,
  ]);
  return { netns, device };
}
