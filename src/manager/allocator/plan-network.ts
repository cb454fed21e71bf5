/** The numbers of a new network: its VNI, its subnet and its gateway, none of which anything else in the cluster uses. */
import { failure, ShoalError } from "../../lib/errors.ts";
import { type Cidr, formatCidr, overlaps, parseCidr } from "../../lib/ipv4.ts";
import { overlaps6, parseCidr6 } from "../../lib/ipv6.ts";
import { defaultAddressPool, defaultSubnetSize } from "../../model/defaults.ts";
import type { Network, NetworkSpec } from "../../model/network.ts";
import { vniOption } from "../../model/network-options.ts";
import { firstFreeSubnet } from "../../overlay-net/plan/addresses.ts";
import { type Ipv6Subnet, overlayIpv6Subnet, planIpv6 } from "../../overlay-net/plan/ipv6.ts";
import { checkSubnet, planGateway, type UsedSubnet } from "../../overlay-net/plan/subnets.ts";
import type { View } from "../../store/types.ts";

/** Below are the numbers that Windows keeps for VLANs (moby daemon/libnetwork/drivers/overlay/ovmanager). */
const vniMin = 4096;
const vniMax: number = 2 ** 24 - 1;
/** Longest prefix of an overlay subnet; it leaves five addresses for tasks. */
export const prefixLengthMax = 29;

export interface NetworkNumbers {
  readonly vni: number;
  /** CIDR, host bits zero. */
  readonly subnet: string;
  readonly gateway: string;
  readonly ipv6?: Ipv6Subnet;
}

/**
 * Numbers for a network with this spec, or why there are none: ShoalError "invalid" for a malformed wish, "forbidden"
 * for a subnet that overlaps another (docker's status for it), "conflict" for a VNI in use, "unavailable" when the pools
 * or the VNIs are used up. Of two networks that are planned from one view, the store refuses the second
 * as "stale": plan it again from a fresh view.
 */
export function planNetwork(view: View, spec: NetworkSpec): NetworkNumbers | ShoalError {
  const removed = removedNetworkInTheWay(view, spec);
  if (removed !== null) {
    return failure(
      "conflict",
      `network ${spec.name}: its subnet or VNI is still in use by network ${removed.spec.name}, which is being removed; try again when the tasks of that network have stopped`,
    );
  }
  const vni = chooseVni(view, spec);
  if (vni instanceof ShoalError) return vni;
  const subnet = chooseSubnet(view, spec);
  if (subnet instanceof ShoalError) return subnet;
  const gateway = planGateway(spec, subnet);
  if (gateway instanceof ShoalError) return gateway;
  const numbers = { vni, subnet: formatCidr(subnet), gateway };
  if (spec.ipv6 === undefined) return numbers;
  const taken = new Map(
    [...view.table("networks").all()].flatMap(({ ipv6, spec: { name } }) =>
      ipv6 === undefined ? [] : [[name, ipv6.subnet] as const],
    ),
  );
  const free = overlayIpv6Subnet(vni);
  const ipv6 = planIpv6(spec.name, spec.ipv6, { block: subnet, gateway }, free, taken);
  return ipv6 instanceof ShoalError ? ipv6 : { ...numbers, ipv6 };
}

/** Returns a removed network that holds a subnet or VNI that the spec asks for until its last task has stopped, or null. */
export function removedNetworkInTheWay(view: View, spec: NetworkSpec): Network | null {
  const ipv4 = parseCidr(spec.subnet ?? "")?.block;
  const ipv6 = parseCidr6(spec.ipv6?.subnet ?? "")?.block;
  for (const network of view.table("networks").all()) {
    if (!network.removed) continue;
    const held4 = parseCidr(network.subnet)?.block;
    const held6 = parseCidr6(network.ipv6?.subnet ?? "")?.block;
    if (ipv4 && held4 && overlaps(ipv4, held4)) return network;
    if (ipv6 && held6 && overlaps6(ipv6, held6)) return network;
    if (spec.driverOptions[vniOption] === String(network.vni)) return network;
  }
  return null;
}

function chooseVni(view: View, spec: NetworkSpec): number | ShoalError {
  const usedBy = new Map<number, string>();
  for (const network of view.table("networks").all()) usedBy.set(network.vni, network.spec.name);
  const wanted = spec.driverOptions[vniOption];
  if (wanted !== undefined) return checkVni(wanted, usedBy, spec);
  for (let vni = vniMin; vni <= vniMax; vni++) {
    if (!usedBy.has(vni)) return vni;
  }
  return failure(
    "unavailable",
    `network ${spec.name}: all VNIs are in use; remove a network first`,
  );
}

function checkVni(
  text: string,
  usedBy: ReadonlyMap<number, string>,
  spec: NetworkSpec,
): number | ShoalError {
  const vni = Number(text);
  if (!/^\d{1,8}$/.test(text) || vni < vniMin || vni > vniMax) {
    return failure(
      "invalid",
      `network ${spec.name}: VNI "${text}" is not one number from ${vniMin} to ${vniMax}; change or leave out ${vniOption}`,
    );
  }
  const user = usedBy.get(vni);
  if (user === undefined) return vni;
  return failure(
    "conflict",
    `network ${spec.name}: VNI ${vni} is in use by network ${user}; choose another one or leave out ${vniOption}`,
  );
}

function chooseSubnet(view: View, spec: NetworkSpec): Cidr | ShoalError {
  const taken = takenBlocks(view);
  if (spec.subnet !== null) return checkSubnet(spec.name, spec.subnet, taken, prefixLengthMax);
  const [cluster] = view.table("clusters").all();
  const pools = cluster?.addressPools ?? [defaultAddressPool];
  const prefixLength = cluster?.subnetSize ?? defaultSubnetSize;
  const free = firstFreeSubnet(
    pools.flatMap((pool) => parseCidr(pool)?.block ?? []),
    prefixLength,
    [...taken.map(({ block }) => block), ...nameServerBlocks(view)],
  );
  if (free !== null) return free;
  return failure(
    "unavailable",
    `network ${spec.name}: no free /${prefixLength} subnet is left in the address pools ${pools.join(", ")}; remove a network, or ask for a subnet elsewhere with --subnet`,
  );
}

/** Containers on a network that contains a name server's address could not reach that server. */
function nameServerBlocks(view: View): readonly Cidr[] {
  const servers = [...view.table("nodes").all()].flatMap(
    (node) => node.description?.nameServers ?? [],
  );
  return [...new Set(servers)].flatMap((address) => parseCidr(`${address}/32`)?.block ?? []);
}

/** Subnets of networks, and what the nodes reach by their own routes: a subnet over one of those would cut it off. */
function takenBlocks(view: View): readonly UsedSubnet[] {
  const taken: UsedSubnet[] = [];
  const add = (text: string, by: string): void => {
    const parsed = parseCidr(text);
    // A default route covers everything and clashes with nothing.
    if (parsed !== null && parsed.block.prefixLength > 0) taken.push({ block: parsed.block, by });
  };
  for (const network of view.table("networks").all()) {
    add(network.subnet, `network ${network.spec.name}`);
  }
  for (const { id, description } of view.table("nodes").all()) {
    if (description === null) continue;
    const name = description.hostname === "" ? id : description.hostname;
    for (const route of description.routes) add(route, `a route of node ${name}`);
    add(`${description.dataPathAddress}/32`, `the address of node ${name}`);
  }
  return taken;
}
