/** Opens the networks of this node: the default bridge, and the user-defined ones. */
import { readFile } from "node:fs/promises";
import { connectedNetworks, interfaceNames, ipv4Routes } from "../io/host/info.ts";
import {
  type BridgeOptions,
  type DefaultBridge,
  openDefaultBridge,
  withDefaultPools,
} from "../overlay-net/node/default-bridge.ts";
import {
  LocalNetworkStore,
  type LocalNetworkStoreOptions,
  readStoredNetworks,
} from "../overlay-net/node/local-network-store.ts";
import { gatewayNetworkName } from "../overlay-net/plan/gateway-network.ts";
import { isUplinkName } from "../overlay-net/plan/host-interfaces.ts";
import { nameOption } from "../overlay-net/plan/plan-local.ts";
import type { NativeCore } from "../wire/native-core.ts";
import { hasDockerdSocket } from "./api-sockets.ts";

/** If `pools` has no IPv4 pool, Docker's default pools are used. */
export async function openNetworks(
  options: Pick<BridgeOptions, "dataRoot" | "engineId" | "log" | "pools" | "settings"> &
    Pick<LocalNetworkStoreOptions, "clock" | "random" | "defaultOptions"> & {
      readonly native: Pick<NativeCore, "call">;
      /** The path of this daemon's API socket, or null. */
      readonly apiSocket: string | null;
      readonly nameServers: () => readonly string[];
    },
): Promise<{ readonly bridge: DefaultBridge | null; readonly ownNetworks: LocalNetworkStore }> {
  const pools = withDefaultPools(options.pools);
  const dump = () => options.native.call("network-dump", {});
  const { bridges, externalBridges = [], sandboxes } = await dump();
  const uplinks = sandboxes.flatMap(({ uplink }) => uplink?.device ?? []);
  // Avoid dockerd's bridge names. A dockerd that starts later, for example by socket activation,
  // would take those bridges over.
  const reserved = (await hasDockerdSocket(options.apiSocket))
    ? ["docker0", gatewayNetworkName]
    : [];
  const inspectHost = async (
    ownBridges: readonly string[] = bridges.flatMap(({ device, external }) =>
      external ? [] : device,
    ),
  ) => {
    const isOwn = (device: string) =>
      ownBridges.includes(device) || uplinks.includes(device) || isUplinkName(device);
    return {
      routes: await ipv4Routes(isOwn),
      connected: connectedNetworks(isOwn),
      interfaces: [...(await interfaceNames()), ...reserved],
      ownBridges,
      externalBridges,
      nameServers: options.nameServers(),
    };
  };
  const stored = await readStoredNetworks(options.dataRoot);
  const bridge = await openDefaultBridge({
    ...options,
    pools,
    machine: await inspectHost(),
    busyBridges: bridges.flatMap(({ device, ports }) => (ports.length > 0 ? device : [])),
    bootId: (await readFile("/proc/sys/kernel/random/boot_id", "utf8")).trim(),
    otherSubnets: stored.flatMap(({ numbers }) => numbers?.subnet ?? []),
    otherBridges: new Map(
      stored.flatMap(({ numbers, spec }) => {
        const device = spec.driverOptions[nameOption];
        return numbers && device ? [[device, spec.name]] : [];
      }),
    ),
    otherIpv6Subnets: new Map(
      stored.flatMap(({ numbers, spec }) =>
        numbers?.ipv6 ? [[spec.name, numbers.ipv6.subnet]] : [],
      ),
    ),
  });
  // New networks avoid the configured subnet even while the bridge still has its previous one.
  const configured = options.settings?.ipv4?.subnet;
  const inspectHostWithConfiguredSubnet = async (ownBridges?: readonly string[]) => {
    const hostState = await inspectHost(ownBridges);
    return configured === undefined
      ? hostState
      : { ...hostState, routes: [...hostState.routes, configured] };
  };
  return {
    bridge,
    ownNetworks: await LocalNetworkStore.open({
      ...options,
      bridge,
      pools,
      machine: inspectHostWithConfiguredSubnet,
      readExternalBridges: async () => (await dump()).externalBridges ?? [],
    }),
  };
}
