/** The daemon's settings for the default bridge network, and their meaning on the operator's bridge. */
import { failure } from "../../lib/errors.ts";
import type { NativeExternalBridge } from "../../wire/native.ts";
import { type BridgeAddress, listBridgeAddresses, mtuProblem } from "./external-bridge.ts";
import { findExternalBridge, type HostNetworkInfo, prefixLengthText } from "./host-bridges.ts";
import type { Ipv6Request } from "./ipv6.ts";
import type { LocalNetwork } from "./local-network.ts";

export interface BridgeSettings {
  /** The operator's bridge, or `noBridge`. If null, the daemon creates the bridge. */
  readonly device: string | null;
  /** The settings from `bip` and `fixed-cidr`. If null, the subnet comes from the address pools. */
  readonly ipv4: Pick<LocalNetwork, "subnet" | "gateway" | "addressRange"> | null;
  /** The settings from `bip6` and `fixed-cidr-v6`, or null if IPv6 is disabled. */
  readonly ipv6: Ipv6Request | null;
  /** The settings `default-gateway` and `default-gateway-v6`. */
  readonly routers?: NonNullable<LocalNetwork["routers"]>;
  readonly mtu: number;
  /** True if `icc` is false. */
  readonly isolated: boolean;
  /** The default host address for published ports. Null means all addresses. */
  readonly portAddress: string | null;
}

/** The value of `bridge` with which the node has no default bridge network. */
export const noBridge = "none";

export const defaultBridgeSettings: BridgeSettings = {
  device: null,
  ipv4: null,
  ipv6: null,
  mtu: 1500,
  isolated: false,
  portAddress: null,
};

/** Returns the settings with the addresses and the MTU of the operator's bridge, if they name one. */
export function fitBridgeSettings(settings: BridgeSettings, host: HostNetworkInfo): BridgeSettings {
  const { device, ipv4, ipv6, mtu, routers } = settings;
  if (device === null) return settings;
  const bridge = findExternalBridge(host, device);
  if (bridge === undefined) {
    // As in dockerd, a bridge with the default name need not exist.
    if (device === "docker0") return { ...settings, device: null };
    throw failure(
      "invalid",
      host.interfaces.includes(device)
        ? `invalid bridge "${device}": this interface is not a bridge, or Shoal created it; name a bridge that you created`
        : `bridge device with non default name ${device} must be created manually`,
    );
  }
  const problem = mtu === defaultBridgeSettings.mtu ? null : mtuProblem(bridge, mtu);
  if (problem !== null) throw failure("invalid", `invalid mtu: ${problem}`);
  const addressRange = ipv4?.addressRange ?? null;
  const address = chooseAddress(bridge, "IPv4", addressRange, routers?.ipv4);
  return {
    ...settings,
    ipv4: address === undefined ? ipv4 : { ...address, addressRange },
    ipv6: ipv6 && { ...ipv6, ...chooseAddress(bridge, "IPv6", ipv6.range ?? null, routers?.ipv6) },
    mtu: Math.min(mtu, bridge.mtu),
  };
}

/** Returns the first address that fits the range, or undefined if the range serves as the subnet. */
function chooseAddress(
  bridge: NativeExternalBridge,
  family: "IPv4" | "IPv6",
  range: string | null,
  router: string | undefined,
): BridgeAddress | undefined {
  const [address] = listBridgeAddresses(bridge, family, range);
  if (address !== undefined) return address;
  const subnets = listBridgeAddresses(bridge, family, null).map(({ subnet }) => subnet);
  if (subnets.length > 0) {
    throw failure(
      "invalid",
      `${family === "IPv4" ? "fixed-cidr" : "fixed-cidr-v6"}=${range} is outside any subnet implied by addresses on the user-managed default bridge; choose a range within ${subnets.join(" or ")}`,
    );
  }
  // A bridge with other ports may still be waiting for DHCP, so its subnet is not guessed.
  if (range !== null && (router !== undefined || !bridge.hasOtherPorts)) return undefined;
  throw failure(
    "invalid",
    `the bridge ${bridge.device} has no ${family} address with a subnet for containers, and Shoal does not change a bridge that it did not create; add an address before the daemon starts`,
  );
}

/** Returns the warnings about a default bridge network that is on the operator's bridge. */
export function externalBridgeWarnings(
  { addressRange, gateway, ipv6, routers, subnet }: LocalNetwork,
  { addresses, device, hasOtherPorts }: NativeExternalBridge,
): readonly string[] {
  const gateways = [
    ...(routers?.ipv4 ? [] : [{ gateway, subnet }]),
    ...(routers?.ipv6 || !ipv6 ? [] : [ipv6]),
  ];
  const warnings = gateways
    .map((item) => `${item.gateway}/${prefixLengthText(item.subnet)}`)
    .filter((address) => !addresses.includes(address))
    .map(
      (address) =>
        `The bridge ${device} did not have the gateway address ${address} when the daemon started. Its containers cannot reach other networks until you add that address.`,
    );
  if (!hasOtherPorts || addressRange !== null) return warnings;
  return [
    ...warnings,
    `Containers get addresses from all of ${subnet}, although other machines are connected to the bridge ${device}. Set "fixed-cidr" to a range that they do not use.`,
  ];
}
