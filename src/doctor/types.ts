/** The facts that `shoal doctor` gathers about a host, and the findings that it derives from them. */

import type { CgroupSupport } from "../model/cgroup-support.ts";
import type { UserNamespaceSupport } from "../model/user-namespace.ts";
import type { Ruleset } from "../overlay-net/firewall/ruleset.ts";

export interface Finding {
  readonly check: string;
  /** Only `failed` changes the exit code. */
  readonly status: "ok" | "note" | "skipped" | "warning" | "failed";
  readonly message: string;
  readonly advice?: string;
  /** Shell commands that implement the advice. They must be run as root. */
  readonly commands?: readonly string[];
}

/** A fact that could not be read. `unavailable` holds the reason as a sentence. */
export interface Unavailable {
  readonly unavailable: string;
}

export function skipped(check: string, { unavailable }: Unavailable): Finding {
  return { check, status: "skipped", message: unavailable };
}

export interface KernelFacts {
  readonly release: string;
  /** The names in /sys/module. */
  readonly loaded: readonly string[];
  /**
   * The contents of the kernel's build configuration (`config`), modules.builtin (`builtIn`) and
   * modules.dep (`installed`). Each is null if it is unreadable.
   */
  readonly config: string | null;
  readonly builtIn: string | null;
  readonly installed: string | null;
}

export interface StorageFacts {
  /** True if the data root exists, and every user may search it. */
  readonly isOpen?: boolean;
  readonly dataRoot: string;
  /** The type of the file system, as in /proc/mounts. */
  readonly type: string;
  readonly readOnly: boolean;
  /** Whether an XFS file system has `ftype=1`. Null if that is unknown, and for other types. */
  readonly xfsFileTypes: boolean | null;
  readonly freeBytes: number;
  /** Null if the file system has no fixed number of inodes. */
  readonly freeInodes: number | null;
}

export interface Listener {
  /**
   * The owning process. Null if the socket belongs to the kernel or to a process that this user
   * cannot inspect.
   */
  readonly owner: { readonly pid: number; readonly name: string } | null;
}

export interface SocketFacts {
  readonly cluster: Listener | null;
  readonly dataPath: Listener | null;
  /** The API's addresses, each a path or `tcp PORT`. */
  readonly api: readonly { readonly address: string; readonly listener: Listener | null }[];
  /**
   * The listener at /var/run/docker.sock, or `shoal` if that path resolves to one of the API's
   * addresses.
   */
  readonly docker: Listener | "shoal" | null;
}

export interface Route {
  readonly device: string;
  /** The destination in CIDR notation. */
  readonly destination: string;
}

export interface NetworkFacts {
  readonly routes: readonly Route[];
  readonly nameServers: readonly string[];
  /**
   * The interface of the default route. If there is no default route, the interface of the first
   * route that does not belong to Shoal.
   */
  readonly uplink: string | null;
  readonly uplinkMtu: number | null;
  /** Shoal's interfaces whose names a user chose with a driver option. */
  readonly namedDevices: readonly string[];
  /** All of Shoal's interfaces, without bridge ports. */
  readonly ownDevices: readonly string[];
  readonly forwardsIpv4: boolean;
  readonly hasIptables: boolean;
}

export interface HostAddress {
  readonly address: string;
  readonly device: string;
}

export interface MeshFacts {
  /** Whether this node's swarm has the mesh. */
  readonly isOn: boolean;
  readonly hasInterface: boolean;
  readonly hasWireGuardGo: boolean;
  readonly hasTunDevice: boolean;
  /** The IPv4 addresses of the host's interfaces. */
  readonly addresses: readonly HostAddress[];
  /** The addresses that this node advertises to the swarm. Behind NAT, no interface has them. */
  readonly advertised: readonly string[];
}

export interface Settings {
  readonly clusterPort: number;
  readonly dataPathPort: number;
  readonly bridgeMtu: number;
  readonly iptables: boolean;
  readonly ipForward: boolean;
  /** The address pools of bridge networks. */
  readonly bridgePools: readonly { readonly base: string; readonly size: number }[];
}

/** What each program prints as its version, or null if it is not installed or fails. */
export type ProgramFacts = Readonly<
  Record<"rsync" | "restic" | "haproxy" | "iptables" | "mount", string | null>
>;

export interface HostFacts {
  readonly isRoot: boolean;
  /** The contents of /etc/os-release, or null if it is unreadable. */
  readonly osRelease: string | null;
  /** The process ID of shoald, or null if it is not running. */
  readonly daemonPid: number | null;
  /** Whether shoald answers on its Unix socket, or null if it could not be asked. */
  readonly isDaemonResponsive: boolean | null;
  /** The warnings of `docker info`. It is empty if the daemon could not be asked. */
  readonly daemonWarnings: readonly string[];
  /** Null if the node's swarm state is unreadable. */
  readonly inSwarm: boolean | null;
  /** Whether dockerd on this host is a member of a swarm. */
  readonly inDockerSwarm: boolean;
  /** The reason why the daemon would refuse its configuration, or null. */
  readonly configuration: { readonly error: string | null } | Unavailable;
  /** The reason why valid settings do not fit this host, such as a missing bridge. */
  readonly hostSettingsError?: string | null;
  readonly settings: Settings;
  readonly kernel: KernelFacts;
  readonly cgroups: CgroupSupport | Unavailable;
  readonly storage: StorageFacts | Unavailable;
  readonly userNamespaces: UserNamespaceSupport | Unavailable;
  readonly firewall: readonly (Ruleset | Unavailable)[];
  readonly sockets: SocketFacts | Unavailable;
  readonly clock: { readonly synchronized: boolean } | Unavailable;
  readonly network: NetworkFacts;
  readonly mesh: MeshFacts;
  readonly programs: ProgramFacts;
}
