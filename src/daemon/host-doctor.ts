/**
 * Gathers host information for `shoal doctor`, using the settings of the running daemon or those
 * that it would start with.
 */

import { join, resolve } from "node:path";
import { pingDaemon, readDaemonWarnings } from "../doctor/adapters/daemon.ts";
import { readFirewall } from "../doctor/adapters/firewall.ts";
import { readMesh } from "../doctor/adapters/mesh.ts";
import { readNetwork } from "../doctor/adapters/network.ts";
import {
  type Daemon,
  findDaemon,
  isDockerInSwarm,
  readSockets,
} from "../doctor/adapters/processes.ts";
import {
  readCgroups,
  readClock,
  readKernel,
  readOsRelease,
  readPrograms,
  readStorage,
} from "../doctor/adapters/system.ts";
import { awaitsImport } from "../doctor/docker-swarm.ts";
import type { HostFacts, Settings } from "../doctor/types.ts";
import { readChecked } from "../io/files/checked-json.ts";
import { checkUserNamespaces } from "../io/native/user-namespace-check.ts";
import { errorMessage } from "../lib/errors.ts";
import { getHost } from "../lib/host-port.ts";
import { type SwarmState, swarmFiles } from "../membership/swarm-state.ts";
import {
  defaultDataPathPort,
  defaultDataRoot,
  importClusterPort,
  importDataPathPort,
} from "../model/defaults.ts";
import { withDefaultPools } from "../overlay-net/node/default-bridge.ts";
import { defaultBridgeSettings } from "../overlay-net/plan/bridge-settings.ts";
import { type Config, parseConfig } from "./config/config.ts";
import { checkHostSettings } from "./host-settings.ts";

const defaultClusterPort = 2377;
/** The default API socket, which the package's systemd socket unit also uses. */
const defaultSocket = "/run/shoal/shoal.sock";

export interface DoctorOptions {
  readonly configFile: string | null;
  readonly dataRoot: string | null;
}

export async function gatherHostFacts(options: DoctorOptions): Promise<HostFacts> {
  const isRoot = process.geteuid?.() === 0;
  const daemon = findDaemon();
  const daemonPid = daemon?.pid ?? null;
  const { config, configuration } = readConfig(
    options.configFile === null
      ? getDaemonArguments(daemon)
      : ["--config-file", options.configFile],
  );
  const dataRoot = resolve(options.dataRoot ?? config?.dataRoot ?? defaultDataRoot);
  // Read the ports from the running daemon's swarm state, even if the options specify another data
  // root.
  const stateRoot = (daemon && readConfig(getDaemonArguments(daemon)).config?.dataRoot) ?? dataRoot;
  // Undefined means that the state is unreadable, and null that the node is not in a swarm.
  const swarm = (await readChecked(join(stateRoot, "swarm/state.json")).catch(() => undefined)) as
    | SwarmState
    | null
    | undefined;
  const inSwarm = swarm === undefined ? null : swarm !== null;
  const inDockerSwarm = isDockerInSwarm();
  const isImport = awaitsImport({ inSwarm, inDockerSwarm });
  const settings: Settings = {
    clusterPort: swarm?.listenPort ?? (isImport ? importClusterPort : defaultClusterPort),
    dataPathPort: swarm?.dataPathPort ?? (isImport ? importDataPathPort : defaultDataPathPort),
    bridgeMtu: (config?.bridge ?? defaultBridgeSettings).mtu,
    iptables: config?.firewall.iptables ?? true,
    ipForward: config?.firewall.ipForward ?? true,
    bridgePools: withDefaultPools(config?.defaultAddressPools ?? []),
  };
  const api = config?.hosts.map((host) =>
    host.kind === "tcp" ? host.port : host.kind === "unix" ? host.path : defaultSocket,
  );
  const socket = api?.find((address) => typeof address === "string");
  const kernel = readKernel();
  const isDaemonResponsive =
    daemon === null || socket === undefined ? null : await pingDaemon(socket);
  return {
    isRoot,
    osRelease: readOsRelease(),
    daemonPid,
    isDaemonResponsive,
    daemonWarnings: isDaemonResponsive && inSwarm && socket ? await readDaemonWarnings(socket) : [],
    inSwarm,
    inDockerSwarm,
    configuration,
    hostSettingsError: config ? await checkHostSettings(config) : null,
    settings,
    kernel,
    cgroups: readCgroups(),
    storage: await readStorage(dataRoot),
    userNamespaces:
      isRoot && config
        ? await checkUserNamespaces(
            config.coreBinary,
            dataRoot,
            config.containerDefaults.defaultRuntime,
          )
        : { unavailable: "The check requires root and valid settings." },
    firewall: await readFirewall(kernel, isRoot),
    sockets: readSockets(settings, api ?? [defaultSocket], daemonPid),
    clock: await readClock(),
    programs: await readPrograms(),
    network: await readNetwork(config?.dns.nameservers ?? []),
    mesh: await readMesh(
      swarm ? [swarm.dataPathAddress, getHost(swarm.clusterAddress)] : [],
      swarmFiles(dataRoot).meshFile,
    ),
  };
}

/** Returns the daemon's arguments, with relative paths resolved against its working directory. */
function getDaemonArguments(daemon: Daemon | null): readonly string[] {
  if (daemon === null) return [];
  return daemon.args
    .join("\0")
    .replace(/(--(?:data-root|exec-root|config-file)[=\0])(?!\/)/g, `$1/proc/${daemon.pid}/cwd/`)
    .split("\0")
    .slice(0, daemon.args.length);
}

function readConfig(args: readonly string[]): {
  readonly config: Config | null;
  readonly configuration: HostFacts["configuration"];
} {
  try {
    const config = parseConfig(args);
    return { config: typeof config === "string" ? null : config, configuration: { error: null } };
  } catch (error) {
    const isDenied =
      ((error as Error).cause as NodeJS.ErrnoException | undefined)?.code === "EACCES";
    const unavailable = "This user cannot read the settings, so the defaults are assumed.";
    return {
      config: null,
      configuration: isDenied ? { unavailable } : { error: errorMessage(error) },
    };
  }
}
