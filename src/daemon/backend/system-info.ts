/** The answers of `docker info` and `docker version` about this machine and its daemon. */
import { hostname } from "node:os";
import type { SystemInfo } from "../../backend/system.ts";
import { forwardsIpv4, type HostInfo } from "../../io/host/info.ts";
import type { NativeClient } from "../../io/native/client.ts";
import { type Config, version } from "../config/config.ts";
import { hostWarnings } from "./host-warnings.ts";

export interface SystemInfoParts {
  readonly networks: { hostGateway(): string };
  readonly engineId: string;
  readonly config: Config;
  readonly host: HostInfo;
  readonly native: Pick<NativeClient, "identity">;
  readonly startedAtMs: number;
  readonly appArmor: boolean;
  /** Folders with the state of swarms that a new cluster was made from. */
  readonly copies: readonly string[];
  /** Warnings of the engine. */
  readonly warnings: readonly string[];
}

/** As it is now: the host's name and the core may change. */
export function systemInfo({
  engineId,
  config,
  host,
  native,
  startedAtMs,
  appArmor,
  copies,
  warnings,
  networks,
}: SystemInfoParts): SystemInfo {
  return {
    id: engineId,
    hostname: config.nodeName ?? hostname(),
    version,
    gitCommit: "",
    builtAt: "",
    kernelVersion: host.kernelVersion,
    osVersion: host.osVersion,
    operatingSystem: host.operatingSystem,
    architecture: host.architecture,
    cpus: host.cpus,
    processors: host.processors,
    memoryNodes: host.memoryNodes,
    fileSystem: host.fileSystem,
    memoryBytes: host.memoryBytes,
    dataRoot: config.dataRoot,
    cgroupVersion: native.identity?.cgroup === "v2" ? "2" : "1",
    cgroups: host.cgroups,
    ipv4Forwarding: forwardsIpv4(),
    appArmor,
    supportsDType: host.storage.supportsDType,
    storageDriver: "overlay2",
    labels: config.labels,
    genericResources: config.genericResources,
    logDriver: config.logDriver.name,
    registryMirrors: config.registryMirrors,
    insecureRegistries: config.insecureRegistries,
    proxies: config.proxies,
    hostGatewayIps: config.containerDefaults.hostGatewayIps?.length
      ? config.containerDefaults.hostGatewayIps
      : [networks.hostGateway()],
    debug: config.logLevel === "debug",
    startedAtMs,
    // It says "shoal-core 0.1.0".
    coreVersion: native.identity?.binary.split(" ").at(-1) ?? null,
    warnings: [
      ...hostWarnings(host, config.dataRoot),
      ...warningsOf(config),
      ...config.warnings,
      ...copies.map(copyText),
      ...warnings,
    ],
  };
}

function warningsOf({ hosts, tls }: Pick<Config, "hosts" | "tls">): readonly string[] {
  if (tls !== null) return [];
  return hosts.flatMap((host) =>
    host.kind === "tcp"
      ? [
          `WARNING: API is accessible on http://${host.host}:${host.port} without encryption.\n         Access to the remote API is equivalent to root access on the host.`,
        ]
      : [],
  );
}

/** The path is told here because docker's command shows nothing else that the daemon says of a new cluster. */
function copyText(path: string): string {
  return `WARNING: ${path} holds the swarm's state and keys from before --force-new-cluster.\n         Remove it once the new cluster is as it should be.`;
}
