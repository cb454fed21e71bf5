/** A new network of one node alone: its numbers, and its driver's options in docker's words (moby daemon/libnetwork/drivers/bridge). */
import { failure, ShoalError } from "../../lib/errors.ts";
import { type Cidr, formatCidr, parseCidr, parseIpv4 } from "../../lib/ipv4.ts";
import type { LocalNetworkSpec } from "../../model/network.ts";
import {
  enableIpv4Option,
  enableIpv6Option,
  mtuOption,
  parseBoolean,
} from "../../model/network-options.ts";
import { firstFreeSubnet } from "./addresses.ts";
import { bridgeNameOf, type MachineNetworks } from "./host-bridges.ts";
import { planIpv6, subnetOfNumber } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";
import { parentProblem, readMacvlan } from "./plan-macvlan.ts";
import { checkSubnet, planGateway, type UsedSubnet } from "./subnets.ts";

/** Longest prefix that leaves an address for a container. */
const prefixLengthMax = 30;
/** Networks of one node; their numbers stay below the VNIs of the cluster's. */
export const localNetworksMax = 4_000;
const mtuDefault = 1_500;
const mtuMin = 68;
const mtuMax = 65_535;

const bridge = "com.docker.network.bridge";
const reachOption = `${bridge}.enable_icc`;
const masqueradeOption = `${bridge}.enable_ip_masquerade`;
const portAddressOption = `${bridge}.host_binding_ipv4`;
const gatewayModeOptions = [`${bridge}.gateway_mode_ipv4`, `${bridge}.gateway_mode_ipv6`];
const nameOption = `${bridge}.name`;
const commonOptions = [mtuOption, enableIpv4Option, enableIpv6Option];
const known: Readonly<Record<LocalNetworkSpec["driver"], readonly string[]>> = {
  bridge: [
    ...commonOptions,
    ...gatewayModeOptions,
    reachOption,
    masqueradeOption,
    portAddressOption,
    nameOption,
  ],
  macvlan: [...commonOptions, "parent", "macvlan_mode"],
};
/** Names of interfaces that a user may choose: `shoal` begins those that nobody has chosen. */
const deviceNames = /^(?!shoal|\.{1,2}$)[\w.-]{1,15}$/;

/** Blocks of addresses, each cut into subnets with prefixes of `size` bits. */
export interface SubnetPool {
  readonly base: string;
  readonly size: number;
}
/** The numbers that a node gives a network for life. */
export type LocalNumbers = Pick<LocalNetwork, "number" | "subnet" | "gateway" | "ipv6">;

/** Numbers for a network that somebody asks for beside `others`, or why it cannot be. */
export function planLocalNetwork(
  spec: LocalNetworkSpec,
  others: readonly LocalNetwork[],
  { interfaces, nameServers = [], routes }: MachineNetworks,
  pools: readonly SubnetPool[],
): LocalNumbers | ShoalError {
  const options = readOptions(spec);
  if (options instanceof ShoalError) return options;
  const { deviceName, macvlan } = options;
  const problem = macvlan === undefined ? null : parentProblem(macvlan, others, interfaces);
  if (problem !== null) return problem;
  const namesake = others.find((other) =>
    [other.deviceName, other.bridgeName].includes(deviceName),
  );
  if (deviceName !== undefined && namesake !== undefined) {
    return failure(
      "forbidden",
      `cannot create network ${spec.name}: conflicts with network ${namesake.name}: networks have same bridge name`,
    );
  }
  if (others.length > localNetworksMax) {
    return failure(
      "unavailable",
      `this node has ${localNetworksMax} networks, the most there may be`,
    );
  }
  const taken = others.flatMap(({ name, subnet }): readonly UsedSubnet[] => {
    const block = parseCidr(subnet)?.block;
    return block === undefined ? [] : [{ block, by: `network ${name}` }];
  });
  const subnet =
    spec.subnet === null
      ? freeSubnet(taken, [...routes, ...nameServers.map((address) => `${address}/32`)], pools)
      : checkSubnet(spec.name, spec.subnet, taken, prefixLengthMax);
  if (subnet instanceof ShoalError) return subnet;
  const gateway = planGateway(spec, subnet);
  if (gateway instanceof ShoalError) return gateway;
  const numbers = new Set(others.map(({ number }) => number));
  let number = 1;
  while (numbers.has(number)) number++;
  const planned = { number, subnet: formatCidr(subnet), gateway };
  if (spec.ipv6 === undefined) return planned;
  const taken6 = new Map(
    others.flatMap(({ ipv6, name }) => (ipv6 === undefined ? [] : [[name, ipv6.subnet] as const])),
  );
  const ipv6 = planIpv6(
    spec.name,
    spec.ipv6,
    { block: subnet, gateway },
    subnetOfNumber(number),
    taken6,
  );
  return ipv6 instanceof ShoalError ? ipv6 : { ...planned, ipv6 };
}

/** The network as the node makes it. Its spec was planned before. */
export function localNetworkOf(
  id: string,
  spec: LocalNetworkSpec,
  numbers: LocalNumbers,
): LocalNetwork {
  const options = readOptions(spec);
  if (options instanceof ShoalError) throw options;
  return {
    id,
    name: spec.name,
    bridgeName: options.deviceName ?? bridgeNameOf(id),
    ...numbers,
    addressRange: spec.addressRange,
    reservedAddresses: Object.values(spec.reservedAddresses),
    isStatic: spec.subnet !== null,
    // Without a parent nothing leads out.
    internal: spec.internal || options.macvlan?.parent === null,
    ...options,
  };
}

/** Returns a warning for each driver option that is accepted but has no effect. */
export function optionWarnings(spec: LocalNetworkSpec): readonly string[] {
  // The driver of a network that is created from this configuration may be another one.
  if (spec.configOnly) return [];
  return Object.keys(spec.driverOptions)
    .filter((name) => !known[spec.driver].includes(name))
    .map((name) => `the driver option ${name} has no effect on a ${spec.driver} network`);
}

/** Returns why a bridge network cannot have these driver options, or null. */
export function driverOptionsProblem(
  driverOptions: LocalNetworkSpec["driverOptions"],
): string | null {
  const unknown = Object.keys(driverOptions).find((name) => !known.bridge.includes(name));
  if (unknown !== undefined) return `the driver option ${unknown} is not supported; remove it`;
  const hasIpv6 = parseBoolean(driverOptions[enableIpv6Option] ?? "false");
  if (hasIpv6 && parseBoolean(driverOptions[masqueradeOption] ?? "true") === false) {
    return `${masqueradeOption}=false is not supported together with IPv6`;
  }
  const options = readOptions({ ...plainBridge, driverOptions });
  return options instanceof ShoalError ? options.message : null;
}

const plainBridge: LocalNetworkSpec = {
  name: "",
  driver: "bridge",
  driverOptions: {},
  labels: {},
  internal: false,
  attachable: false,
  subnet: null,
  gateway: null,
  addressRange: null,
  reservedAddresses: {},
};

function freeSubnet(
  taken: readonly UsedSubnet[],
  routes: readonly string[],
  pools: readonly SubnetPool[],
): Cidr | ShoalError {
  const used = [
    ...taken.map(({ block }) => block),
    ...routes.flatMap((route) => parseCidr(route)?.block ?? []),
  ].filter(({ prefixLength }) => prefixLength > 0);
  for (const { base, size } of pools) {
    const pool = parseCidr(base)?.block;
    const free = pool === undefined ? null : firstFreeSubnet([pool], size, used);
    if (free !== null) return free;
  }
  return failure("invalid", "all predefined address pools have been fully subnetted");
}

type Options = Pick<
  LocalNetwork,
  "mtu" | "isolated" | "portAddress" | "macvlan" | "deviceName" | "routed"
>;

function readOptions(spec: LocalNetworkSpec): Options | ShoalError {
  const options = spec.driverOptions;
  const unknown = Object.keys(options).find(
    (name) => name.startsWith("com.docker.network.") && !known[spec.driver].includes(name),
  );
  if (unknown !== undefined) {
    return failure(
      "not-implemented",
      `network create: the driver option ${unknown} is not supported; leave it out`,
    );
  }
  // Beside an interface of the machine it is that one's at most.
  const mtu = Number(options[mtuOption] ?? (spec.driver === "macvlan" ? mtuMax : mtuDefault));
  if (!Number.isInteger(mtu) || mtu < mtuMin || mtu > mtuMax) {
    return unparsed(mtuOption, options, `a number of bytes from ${mtuMin} to ${mtuMax}`);
  }
  if (spec.driver === "macvlan") {
    const macvlan = readMacvlan(spec);
    if (macvlan instanceof ShoalError) return macvlan;
    return { mtu, isolated: false, portAddress: null, macvlan };
  }
  for (const name of [reachOption, masqueradeOption]) {
    const text = options[name];
    if (text !== undefined && parseBoolean(text) === null) {
      return unparsed(name, options, "true or false");
    }
  }
  const routed = parseBoolean(options[masqueradeOption] ?? "true") === false;
  if (routed && spec.ipv6 !== undefined) {
    return failure(
      "not-implemented",
      `network create: ${masqueradeOption}=false is not supported together with IPv6`,
    );
  }
  const deviceName = options[nameOption];
  if (deviceName !== undefined && !deviceNames.test(deviceName)) {
    return unparsed(
      nameOption,
      options,
      "the name of an interface: 1 to 15 letters, digits, dots and dashes, not shoal and more",
    );
  }
  const mode = gatewayModeOptions.find((name) => (options[name] ?? "nat") !== "nat");
  if (mode !== undefined) {
    return failure("not-implemented", `network create: ${mode}=${options[mode]} is not supported`);
  }
  const address = options[portAddressOption] ?? "0.0.0.0";
  if (parseIpv4(address) === null) return unparsed(portAddressOption, options, "an IPv4 address");
  return {
    mtu,
    isolated: parseBoolean(options[reachOption] ?? "true") === false,
    portAddress: address === "0.0.0.0" ? null : address,
    ...(deviceName !== undefined && { deviceName }),
    ...(routed && { routed }),
  };
}

function unparsed(
  name: string,
  options: Readonly<Record<string, string>>,
  wanted: string,
): ShoalError {
  return failure("invalid", `failed to parse ${name} value: "${options[name]}" (it is ${wanted})`);
}
