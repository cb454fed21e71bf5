/** Decides the addresses of a machine from what it is behind: a NAT router, an IPv6-only network or nothing. */

import { failure } from "../../lib/errors.ts";
import { joinAddress } from "../../lib/host-port.ts";
import {
  getIpv6Address,
  getMachineSubnet,
  ipv6PrefixLength,
  parseSubnet,
  subnetsOverlap,
} from "./address-pool.ts";
import { type Behind, behindKinds, type MachineRecord } from "./record.ts";

/** The private network behind every router. All sites use the same addresses, as homes do. */
export const privateNetwork = {
  subnet: "192.168.1.0/24",
  router: "192.168.1.1",
  machine: "192.168.1.2",
  prefixLength: 24,
} as const;

/** The port for cluster traffic between swarm nodes. */
export const swarmPort = 2377;

/** An address of a machine's interface in CIDR notation, and the default gateway of its family. */
export interface InterfaceAddress {
  readonly cidr: string;
  readonly gateway: string;
}

/** Parses a value of `--behind`. Returns null for `none`. Throws `invalid`. */
export function parseBehind(text: string): Behind | null {
  if (text === "none") return null;
  const behind = behindKinds.find((kind) => kind === text);
  if (behind !== undefined) return behind;
  throw failure(
    "invalid",
    `a machine cannot be behind ${JSON.stringify(text)}: use ${behindKinds.join(", ")} or none`,
  );
}

/** Returns what each of `count` machines is behind. A single value applies to all. Throws `invalid`. */
export function parseBehindList(
  values: readonly string[],
  count: number,
): readonly (Behind | null)[] {
  const list = values.map(parseBehind);
  if (list.length === 0 || list.length === count) return list;
  if (list.length === 1 && count > 0) return Array.from({ length: count }, () => list[0] ?? null);
  throw failure(
    "invalid",
    `${values.join(",")} does not match the number of machines, which is ${count}: specify one value for all of them, or one for each`,
  );
}

/** Returns whether the machine has a NAT router. */
export function hasRouter({ behind }: Pick<MachineRecord, "behind">): boolean {
  return behind === "nat" || behind === "random-nat";
}

/** Throws `invalid` if the machine network overlaps the private network behind the machine's router. */
export function checkPrivateNetwork(machine: MachineRecord): void {
  if (!hasRouter(machine)) return;
  if (!subnetsOverlap(getMachineSubnet(machine), parseSubnet(privateNetwork.subnet))) return;
  throw failure(
    "invalid",
    `the machines' subnet overlaps ${privateNetwork.subnet}, which is the network behind each router; choose another --subnet with another --storage-path`,
  );
}

/** Returns the address at which this host reaches the machine. */
export function getReachableAddress(machine: MachineRecord): string {
  if (machine.behind !== "ipv6-only") return machine.address;
  return getIpv6Address(getMachineSubnet(machine), machine.address);
}

/** Returns the machine's IPv6 address, or null if it is behind NAT or Shoal does not manage its network. */
export function findIpv6Address(machine: MachineRecord): string | null {
  if (hasRouter(machine) || machine.host) return null;
  return getIpv6Address(getMachineSubnet(machine), machine.address);
}

/** Returns the source address that other machines see, or null if the machine has no router. */
export function findPublicAddress(machine: MachineRecord): string | null {
  return hasRouter(machine) ? (machine.publicAddress ?? machine.address) : null;
}

/** Returns the addresses of the machine's own interface. */
export function getInterfaceAddresses(
  machine: MachineRecord,
  hasIpv6: boolean,
): readonly InterfaceAddress[] {
  if (hasRouter(machine)) {
    const { machine: address, prefixLength, router } = privateNetwork;
    return [{ cidr: `${address}/${prefixLength}`, gateway: router }];
  }
  const subnet = getMachineSubnet(machine);
  const ipv4 = { cidr: `${machine.address}/${machine.prefixLength}`, gateway: machine.gateway };
  const ipv6 = {
    cidr: `${getIpv6Address(subnet, machine.address)}/${ipv6PrefixLength}`,
    gateway: getIpv6Address(subnet, machine.gateway),
  };
  if (machine.behind === "ipv6-only") return [ipv6];
  return hasIpv6 ? [ipv4, ipv6] : [ipv4];
}

/** Returns the `HOST:PORT` at which `machine` joins the swarm of `manager`. */
export function getJoinAddress(manager: MachineRecord, machine: MachineRecord): string {
  const ipv6 = machine.behind === "ipv6-only" ? findIpv6Address(manager) : null;
  return joinAddress(ipv6 ?? getReachableAddress(manager), swarmPort);
}
