/**
 * Selects whether each namespace of a container is private, the host's or another container's, and
 * validates its sysctls.
 */

import { failure } from "../../lib/errors.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { IdMapping, IdRange } from "../../model/user-namespace.ts";
import type { OciSpec } from "../../wire/oci.ts";

/** The paths of the namespaces that a container joins, such as `/proc/PID/ns/net`. */
export type JoinedNamespaces = Readonly<
  Partial<Record<"network" | "pid" | "ipc" | "user", string>>
>;

export interface NamespaceInput {
  readonly hostNetwork: boolean;
  readonly host?: HostConfig;
  readonly joins?: JoinedNamespaces;
  readonly idMapping?: IdMapping | undefined;
}
type NamespaceKind = "mount" | "network" | "uts" | "pid" | "ipc" | "cgroup" | "user";
const namespaceKinds: readonly NamespaceKind[] = [
  "mount",
  "network",
  "uts",
  "pid",
  "ipc",
  "cgroup",
  "user",
];

/** Returns true if the container uses the host's namespace of this kind. */
export function usesHostNamespace(
  { host: hostConfig, hostNetwork, idMapping }: NamespaceInput,
  kind: NamespaceKind,
): boolean {
  switch (kind) {
    case "mount":
      return false;
    case "network":
      return hostNetwork;
    case "uts":
      return hostConfig?.utsMode === "host";
    case "pid":
      return hostConfig?.pidMode === "host";
    case "ipc":
      return hostConfig?.ipcMode === "host";
    case "cgroup":
      return hostConfig?.cgroupnsMode === "host";
    case "user":
      return idMapping === undefined;
    default:
      return kind satisfies never;
  }
}

export function buildNamespaces(input: NamespaceInput): OciSpec["linux"]["namespaces"] {
  const joins: Partial<Record<NamespaceKind, string>> = input.joins ?? {};
  return namespaceKinds
    .filter((kind) => !usesHostNamespace(input, kind))
    .map((kind) => ({ type: kind, path: joins[kind] ?? null }));
}

export function buildIdMappings({
  idMapping,
}: Pick<NamespaceInput, "idMapping">): Pick<OciSpec["linux"], "uidMappings" | "gidMappings"> {
  const convert = ({ containerId, hostId, size }: IdRange) => ({
    containerID: containerId,
    hostID: hostId,
    size,
  });
  if (idMapping === undefined) return {};
  return { uidMappings: idMapping.uids.map(convert), gidMappings: idMapping.gids.map(convert) };
}

const pingGroups = "net.ipv4.ping_group_range";

/**
 * In a private network namespace, non-root processes may bind any port and use ping (moby
 * daemon/oci_linux.go).
 */
const networkSysctls: OciSpec["linux"]["sysctl"] = {
  "net.ipv4.ip_unprivileged_port_start": "0",
  [pingGroups]: "0 2147483647",
};

/**
 * The sysctls that belong to an IPC namespace, in addition to fs.mqueue.* (runc
 * libcontainer/configs/validate).
 */
const ipcSysctls = new Set([
  "kernel.msgmax",
  "kernel.msgmnb",
  "kernel.msgmni",
  "kernel.sem",
  "kernel.shmall",
  "kernel.shmmax",
  "kernel.shmmni",
  "kernel.shm_rmid_forced",
]);

/**
 * Merges the requested sysctls over Docker's defaults. Throws "invalid" with runc's wording for a
 * sysctl that would affect the host.
 */
export function buildSysctls(
  input: NamespaceInput,
  requested: OciSpec["linux"]["sysctl"],
): OciSpec["linux"]["sysctl"] {
  for (const name of Object.keys(requested)) {
    const problem = sysctlProblem(input, name);
    if (problem !== null) throw failure("invalid", `sysctl ${JSON.stringify(name)} ${problem}`);
  }
  const hasPrivateNetwork =
    !usesHostNamespace(input, "network") && input.joins?.network === undefined;
  const sysctls = hasPrivateNetwork ? { ...networkSysctls, ...requested } : requested;
  const [groups] = input.idMapping?.gids ?? [];
  if (groups === undefined || sysctls[pingGroups] === undefined) return sysctls;
  // The kernel refuses a range that ends with a group that the user namespace does not have.
  const limit = (last: string) => String(Math.min(Number(last), groups.size - 1));
  return { ...sysctls, [pingGroups]: sysctls[pingGroups].trim().replace(/(?<=\s)\d+$/, limit) };
}

function sysctlProblem(input: NamespaceInput, rawName: string): string | null {
  const name = rawName.replaceAll("/", ".");
  if (ipcSysctls.has(name) || name.startsWith("fs.mqueue.")) {
    return usesHostNamespace(input, "ipc") ? "is not allowed in the hosts ipc namespace" : null;
  }
  if (name.startsWith("net.")) {
    return usesHostNamespace(input, "network") ? "not allowed in host network namespace" : null;
  }
  if (name === "kernel.domainname" && !usesHostNamespace(input, "uts")) return null;
  return "is not in a separate kernel namespace";
}
