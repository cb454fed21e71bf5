/** Opens the networks of this node: the default bridge, and the user-defined ones. */
import { readFile } from "node:fs/promises";
import { interfaceNames, ipv4Routes } from "../io/host/info.ts";
import { uplinkPrefix } from "../overlay-net/plan.ts";
import {
  type BridgeOptions,
  type DefaultBridge,
  defaultPools,
  openLocalNetwork,
} from "./local-network.ts";
import { OwnNetworks, type OwnNetworksOptions, readOwnNetworks } from "./own-networks.ts";

/** With no `pools`, Docker's default pools are used. */
export async function openNetworks(
  options: Pick<BridgeOptions, "dataRoot" | "engineId" | "log" | "pools" | "settings"> &
    Pick<OwnNetworksOptions, "clock" | "random" | "defaultOptions">,
): Promise<{ readonly bridge: DefaultBridge; readonly ownNetworks: OwnNetworks }> {
  const pools = options.pools.length > 0 ? options.pools : defaultPools;
  const machine = async () => ({
    routes: await ipv4Routes(uplinkPrefix),
    interfaces: await interfaceNames(),
  });
  const stored = await readOwnNetworks(options.dataRoot);
  const bridge = await openLocalNetwork({
    ...options,
    pools,
    machine: await machine(),
    bootId: (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim(),
    otherSubnets: stored.flatMap(({ numbers }) => numbers?.subnet ?? []),
    otherIpv6Subnets: new Map(
      stored.flatMap(({ numbers, spec }) =>
        numbers?.ipv6 ? [[spec.name, numbers.ipv6.subnet]] : [],
      ),
    ),
  });
  // New networks avoid the configured subnet even while the bridge still has its previous one.
  const configured = options.settings?.ipv4?.subnet;
  const withConfigured = async () => {
    const { interfaces, routes } = await machine();
    return { interfaces, routes: configured === undefined ? routes : [...routes, configured] };
  };
  return {
    bridge,
    ownNetworks: await OwnNetworks.open({ ...options, bridge, pools, machine: withConfigured }),
  };
}
