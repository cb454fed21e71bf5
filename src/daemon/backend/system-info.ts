/** Collects the host and daemon information for `docker info` and `docker version`. */

import { hostname } from "node:os";
import { type SystemInfo, storageDriver } from "../../backend/system.ts";
import { forwardsIpv4, type HostInfo } from "../../io/host/info.ts";
import type { NativeClient } from "../../io/native/client.ts";
import { joinAddress } from "../../lib/host-port.ts";
import { shoalVersion } from "../../lib/version.ts";
import { builtInRuntime, nvidiaRuntime } from "../../model/runtimes.ts";
import type { Config } from "../config/config.ts";
import { hostWarnings } from "./host-warnings.ts";

export interface SystemInfoSources {
  readonly networks: { hostGateways(): readonly string[] };
  readonly engineId: string;
  readonly config: Config;
  readonly host: HostInfo;
  readonly native: Pick<NativeClient, "identity">;
  readonly startedAtMs: number;
  readonly appArmor: boolean;
  readonly selinux: boolean;
  readonly cdiDevices: readonly string[];
  /** The directories that hold the swarm state from before a `--force-new-cluster`. */
  readonly copies: readonly string[];
  /** The engine's warnings. */
  readonly warnings: readonly string[];
}

/** Returns current values, because the hostname and the core can change while the daemon runs. */
export function systemInfo({
  engineId,
  config,
  host,
  native,
  startedAtMs,
  appArmor,
  selinux,
  cdiDevices,
  copies,
  warnings,
  networks,
}: SystemInfoSources): SystemInfo {
  return {
    id: engineId,
    hostname: config.nodeName ?? hostname(),
    version: shoalVersion,
    gitCommit: "",
    builtAt: "",
    kernelVersion: host.kernelVersion,
    osVersion: host.osVersion,
    operatingSystem: host.operatingSystem,
    architecture: host.architecture,
    cpus: host.cpus,
    processors: host.onlineCpus,
    memoryNodes: host.memoryNodes,
    fileSystem: host.fileSystem,
    memoryBytes: host.memoryBytes,
    dataRoot: config.dataRoot,
    cgroupVersion: native.identity?.cgroup === "v2" ? "2" : "1",
    cgroups: host.cgroups,
    ipv4Forwarding: forwardsIpv4(),
    appArmor,
    selinux,
    supportsDType: host.storage.supportsDType,
    storageDriver,
    labels: config.labels,
    remap: config.containerDefaults.remap,
    genericResources: config.genericResources,
    cdiDevices,
    ...describeRuntimes(config.containerDefaults),
    logDriver: config.logDriver.name,
    registryMirrors: config.registryMirrors,
    insecureRegistries: config.insecureRegistries,
    proxies: config.proxies,
    hostGatewayIps: config.containerDefaults.hostGatewayIps?.length
      ? config.containerDefaults.hostGatewayIps
      : networks.hostGateways(),
    debug: config.logLevel === "debug",
    startedAtMs,
    // The value has the form "shoal-core 0.1.0".
    coreVersion: native.identity?.binary.split(" ").at(-1) ?? null,
    warnings: [
      ...hostWarnings(host, config.dataRoot),
      ...unencryptedApiWarnings(config),
      ...config.warnings,
      ...copies.map(stateCopyWarning),
      ...warnings,
    ],
  };
}

function describeRuntimes(
  defaults: Config["containerDefaults"],
): Pick<SystemInfo, "runtimes" | "defaultRuntime"> {
  const { runtimes = [], defaultRuntime = builtInRuntime } = defaults;
  if (defaults.nvidiaRuntime === undefined) return { runtimes, defaultRuntime };
  return {
    runtimes: [...runtimes, { name: nvidiaRuntime, path: builtInRuntime, args: [] }],
    defaultRuntime: defaults.nvidiaRuntime === "default" ? nvidiaRuntime : defaultRuntime,
  };
}

function unencryptedApiWarnings({ hosts, tls }: Pick<Config, "hosts" | "tls">): readonly string[] {
  if (tls !== null) return [];
  return hosts.flatMap((host) =>
    host.kind === "tcp"
      ? [
          `WARNING: API is accessible on http://${joinAddress(host.host, host.port)} without encryption.\n         Access to the remote API is equivalent to root access on the host.`,
        ]
      : [],
  );
}

/**
 * Reports the path as a `docker info` warning, because the Docker CLI does not print daemon
 * messages for `swarm init`.
 */
function stateCopyWarning(path: string): string {
  return `WARNING: ${path} holds the swarm's state and keys from before --force-new-cluster.\n         Remove it after you have verified the new cluster.`;
}
