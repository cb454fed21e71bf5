/**
 * The NAT router of a machine. It is a network namespace between the machine and the switch, and
 * exists while the machine runs.
 *
 * Like a home router, it drops new incoming connections. The exception is this host, whose
 * connections to the machine's fixed address are forwarded, so that SSH and tests reach the machine.
 */
import { getHostAddress, getMachineSubnet } from "../address-pool.ts";
import { findPublicAddress, privateNetwork } from "../behind.ts";
import { runOrThrow } from "../process.ts";
import type { MachineRecord } from "../record.ts";
import {
  bridgeName,
  machineMac,
  netnsFile,
  pinNamespace,
  portName,
  routerNetnsName,
  runIpBatch,
  switchName,
} from "./network.ts";

/** The router's interface to the switch. */
export const routerUplink = "wan";
/** The router's interface to its machine, which the driver creates. */
export const routerPort = "lan";

/** The `ip` commands that configure `routerPort` after it has been created. */
export const routerPortCommands: readonly string[] = [
  `addr add ${privateNetwork.router}/${privateNetwork.prefixLength} dev ${routerPort}`,
  `link set ${routerPort} up`,
];

/** Creates the router, connects it to the switch, and returns the name of its namespace. */
export async function createRouter(storageHash: string, machine: MachineRecord): Promise<string> {
  const router = routerNetnsName(storageHash, machine.index);
  const operation = `creating the router of ${machine.name}`;
  const port = portName(machine.index);
  const mac = machineMac(storageHash, machine.index);
  await pinNamespace(router);
  const script = "echo 1 > /proc/sys/net/ipv4/ip_forward && exec nft -f -";
  await runOrThrow(
    `${operation}, which needs the package nftables`,
    ["nsenter", `--net=${netnsFile(router)}`, "--", "sh", "-c", script],
    routerRules(machine),
  );
  await runIpBatch(switchName(storageHash), operation, [
    `link add name ${port} type veth peer name ${routerUplink} address ${mac} netns ${netnsFile(router)}`,
    `link set ${port} master ${bridgeName} up`,
  ]);
  await runIpBatch(router, operation, [
    "link set lo up",
    `link set ${routerUplink} up`,
    // Masquerading chooses the address whose subnet contains the next hop, and thus never this one.
    `addr add ${machine.address}/32 dev ${routerUplink}`,
    ...publicAddressCommands(machine),
  ]);
  return router;
}

/**
 * Replaces the router's public address. When the old address is removed, the kernel removes the
 * connections that were masqueraded to it.
 */
export async function replacePublicAddress(
  storageHash: string,
  before: MachineRecord,
  after: MachineRecord,
): Promise<void> {
  const router = routerNetnsName(storageHash, before.index);
  await runIpBatch(router, `changing the public address of ${before.name}`, [
    `addr del ${findPublicAddress(before)}/${before.prefixLength} dev ${routerUplink}`,
    ...publicAddressCommands(after),
    // The router's ARP requests correct the neighbors that know an earlier owner of the address.
    `neigh flush dev ${routerUplink}`,
  ]);
}

function publicAddressCommands(machine: MachineRecord): readonly string[] {
  return [
    `addr add ${findPublicAddress(machine)}/${machine.prefixLength} dev ${routerUplink}`,
    `route replace default via ${machine.gateway}`,
  ];
}

/**
 * The input chain drops unexpected packets before conntrack confirms them. A confirmed entry would
 * occupy the port, and the machine's next packet to that peer would get another one.
 */
function routerRules(machine: MachineRecord): string {
  const host = getHostAddress(getMachineSubnet(machine));
  return `table inet shoal_router {
  chain prerouting {
    type nat hook prerouting priority dstnat;
    iifname "${routerUplink}" ip saddr ${host} ip daddr ${machine.address} dnat ip to ${privateNetwork.machine}
  }
  chain postrouting {
    type nat hook postrouting priority srcnat;
    oifname "${routerUplink}" masquerade${machine.behind === "random-nat" ? " fully-random" : ""}
  }
  chain input {
    type filter hook input priority filter;
    iifname "${routerUplink}" drop
  }
  chain forward {
    type filter hook forward priority filter; policy drop;
    ct state established,related accept
    ct status dnat accept
    iifname "${routerPort}" ct state new accept
  }
}
`;
}
