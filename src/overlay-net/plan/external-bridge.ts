/**
 * Fits a network to a bridge that the operator created. The network takes its addresses from the
 * bridge, because Shoal never changes them.
 */
import { failure, type ShoalError } from "../../lib/errors.ts";
import { contains, formatCidr, formatIpv4, parseCidr } from "../../lib/ipv4.ts";
import { contains6, formatCidr6, formatIpv6, parseCidr6 } from "../../lib/ipv6.ts";
import type { LocalNetworkSpec } from "../../model/network.ts";
import { mtuOption } from "../../model/network-options.ts";
import type { NativeExternalBridge } from "../../wire/native.ts";
import { prefixLengthText } from "./host-bridges.ts";
import { mapToIpv4, requireSubnet } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";

export interface BridgeAddress {
  readonly subnet: string;
  readonly gateway: string;
}

/** Every interface has an address in this subnet, so it counts only if it is requested. */
const linkLocalSubnet = "fe80::/64";

/** Returns true if `inner`, an address or a subnet of either family, lies within `subnet`. */
export function isWithin(inner: string, subnet: string): boolean {
  const text = inner.includes("/") ? inner : `${inner}/${inner.includes(":") ? 128 : 32}`;
  if (Number(prefixLengthText(text)) < Number(prefixLengthText(subnet))) return false;
  const [part, whole] = [parseCidr(text), parseCidr(subnet)];
  if (part && whole) return contains(whole.block, part.address);
  const [part6, whole6] = [parseCidr6(text), parseCidr6(subnet)];
  return part6 !== null && whole6 !== null && contains6(whole6.block, part6.address);
}

/** Returns the bridge's addresses of one family whose subnets contain `range`, if it is given. */
export function listBridgeAddresses(
  { addresses }: NativeExternalBridge,
  family: "IPv4" | "IPv6",
  range: string | null,
): readonly BridgeAddress[] {
  return addresses
    .flatMap((text) => (family === "IPv4" ? readIpv4(text) : readIpv6(text)))
    .filter(({ subnet }) =>
      range === null ? subnet !== linkLocalSubnet : isWithin(range, subnet),
    );
}

function readIpv4(text: string): BridgeAddress | readonly [] {
  const cidr = parseCidr(text);
  if (cidr === null || cidr.block.prefixLength > 30) return [];
  return { subnet: formatCidr(cidr.block), gateway: formatIpv4(cidr.address) };
}

function readIpv6(text: string): BridgeAddress | readonly [] {
  const cidr = parseCidr6(text);
  if (cidr === null || cidr.block.prefixLength > 126) return [];
  return { subnet: formatCidr6(cidr.block), gateway: formatIpv6(cidr.address) };
}

/** Returns why containers on the bridge cannot have this MTU, or null. */
export function mtuProblem(
  { device, mtu }: NativeExternalBridge,
  requested: number,
): string | null {
  if (requested <= mtu) return null;
  return `the MTU ${requested} is larger than the MTU ${mtu} of the bridge ${device}, which Shoal does not change; lower the one or raise the other`;
}

/** Completes the subnets and gateways of a new network from its bridge, or returns an error. */
export function fitToBridge(
  spec: LocalNetworkSpec,
  bridge: NativeExternalBridge,
  inhibitsIpv4: boolean,
): LocalNetworkSpec | ShoalError {
  const refuse = (reason: string) =>
    failure("invalid", `cannot create network ${spec.name}: ${reason}`);
  const refuseAddress = (family: string, { gateway, subnet }: Requested, alternative = "") =>
    refuse(
      `the bridge ${bridge.device} has no ${family} address${gateway ? ` ${gateway}` : ""}${subnet ? ` in ${subnet}` : ""}, and Shoal does not change a bridge that it did not create; add the address to the bridge${alternative}`,
    );
  const problem = mtuProblem(bridge, Number(spec.driverOptions[mtuOption] ?? 0));
  if (problem !== null) return refuse(problem);
  const needsNoAddress = (inhibitsIpv4 || spec.internal) && spec.subnet !== null;
  const ipv4 = findGateway(bridge, "IPv4", spec);
  if (ipv4 === undefined && !needsNoAddress) {
    return refuseAddress(
      "IPv4",
      spec,
      ", or use a router as the gateway with --subnet, --gateway and --opt com.docker.network.bridge.inhibit_ipv4=true",
    );
  }
  const fitted = { ...spec, ...ipv4, ...(inhibitsIpv4 && { gateway: spec.gateway }) };
  if (spec.ipv6 === undefined) return fitted;
  const ipv6 = findGateway(bridge, "IPv6", spec.ipv6);
  if (ipv6 === undefined) return refuseAddress("IPv6", spec.ipv6);
  return { ...fitted, ipv6: { ...spec.ipv6, ...ipv6 } };
}

type Requested = Pick<LocalNetworkSpec, "subnet" | "gateway">;

function findGateway(
  bridge: NativeExternalBridge,
  family: "IPv4" | "IPv6",
  requested: Requested,
): BridgeAddress | undefined {
  return listBridgeAddresses(bridge, family, requested.subnet)
    .map(({ gateway, subnet }) => ({ gateway, subnet: requested.subnet ?? subnet }))
    .find(
      ({ gateway, subnet }) =>
        isWithin(gateway, subnet) && (requested.gateway ?? gateway) === gateway,
    );
}

/** Reserves the addresses of the network's routers and of its bridge, so no container gets them. */
export function reserveKnownAddresses(
  network: LocalNetwork,
  bridge: NativeExternalBridge | undefined,
): LocalNetwork {
  const { ipv6, routers = {}, subnet } = network;
  const known = [...Object.values(routers), ...(bridge?.addresses ?? [])].flatMap((text) => {
    const [address = ""] = text.split("/");
    if (address === network.gateway || address === ipv6?.gateway) return [];
    if (isWithin(address, subnet)) return address;
    const counterpart = ipv6 === undefined ? null : mapToIpv4(ipv6, requireSubnet(subnet), address);
    return counterpart === null ? [] : formatIpv4(counterpart);
  });
  return { ...network, reservedAddresses: [...new Set([...network.reservedAddresses, ...known])] };
}
