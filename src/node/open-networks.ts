/** Opens the networks of this node: the default bridge, and the user-defined ones. */
import { readFile } from "node:fs/promises";
import { interfaceNames, ipv4Routes } from "../io/host/info.ts";
import type { LocalNetwork } from "../overlay-net/local-network.ts";
import { uplinkPrefix } from "../overlay-net/plan.ts";
import { type BridgeOptions, defaultPools, openLocalNetwork } from "./local-network.ts";
import { OwnNetworks, type OwnNetworksOptions, readOwnNetworks } from "./own-networks.ts";

/** With no `pools`, Docker's default pools are used. */
export async function openNetworks(
  options: Pick<BridgeOptions, "dataRoot" | "engineId" | "log" | "pools"> &
    Pick<OwnNetworksOptions, "clock" | "random">,
): Promise<{ readonly bridge: LocalNetwork; readonly ownNetworks: OwnNetworks }> {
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
  });
  return { bridge, ownNetworks: await OwnNetworks.open({ ...options, bridge, pools, machine }) };
}
