/** Namespaces of a container: its own, the host's or another container's, and the kernel settings that belong to its own. */
import { failure } from "../../lib/errors.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { OciSpec } from "../../wire/oci.ts";

/** The namespaces of other containers that one joins: `/proc/PID/ns/net`. */
export type Joins = Readonly<Partial<Record<"network" | "pid" | "ipc", string>>>;

export interface NamespaceInput {
  readonly hostNetwork: boolean;
  readonly host?: HostConfig;
  readonly joins?: Joins;
}
type Kind = "mount" | "network" | "uts" | "pid" | "ipc" | "cgroup";
const kinds: readonly Kind[] = ["mount", "network", "uts", "pid", "ipc", "cgroup"];

/** Whether the container is in the host's namespace of this kind. */
export function isHosts({ host, hostNetwork }: NamespaceInput, kind: Kind): boolean {
  switch (kind) {
    case "mount":
      return false;
    case "network":
      return hostNetwork;
    case "uts":
      return host?.utsMode === "host";
    case "pid":
      return host?.pidMode === "host";
    case "ipc":
      return host?.ipcMode === "host";
    case "cgroup":
      return host?.cgroupnsMode === "host";
    default:
      return kind satisfies never;
  }
}

export function namespacesOf(input: NamespaceInput): OciSpec["linux"]["namespaces"] {
  const joins: Partial<Record<Kind, string>> = input.joins ?? {};
  return kinds
    .filter((kind) => !isHosts(input, kind))
    .map((kind) => ({ type: kind, path: joins[kind] ?? null }));
}

/** In a network namespace of their own, programs that are not root may serve any port and ping (moby daemon/oci_linux.go). */
const networkSysctls: OciSpec["linux"]["sysctl"] = {
  "net.ipv4.ip_unprivileged_port_start": "0",
  "net.ipv4.ping_group_range": "0 2147483647",
};

/** Settings of an ipc namespace, beside fs.mqueue.* (runc libcontainer/configs/validate). */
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

/** Docker's settings and, over them, those that are asked for. Throws invalid, in runc's words, for one that would be the host's. */
export function sysctlsOf(
  input: NamespaceInput,
  asked: OciSpec["linux"]["sysctl"],
): OciSpec["linux"]["sysctl"] {
  for (const name of Object.keys(asked)) {
    const problem = sysctlProblem(input, name);
    if (problem !== null) throw failure("invalid", `sysctl ${JSON.stringify(name)} ${problem}`);
  }
  const ownNetwork = !isHosts(input, "network") && input.joins?.network === undefined;
  return ownNetwork ? { ...networkSysctls, ...asked } : asked;
}

function sysctlProblem(input: NamespaceInput, written: string): string | null {
  const name = written.replaceAll("/", ".");
  if (ipcSysctls.has(name) || name.startsWith("fs.mqueue.")) {
    return isHosts(input, "ipc") ? "is not allowed in the hosts ipc namespace" : null;
  }
  if (name.startsWith("net.")) {
    return isHosts(input, "network") ? "not allowed in host network namespace" : null;
  }
  if (name === "kernel.domainname" && !isHosts(input, "uts")) return null;
  return "is not in a separate kernel namespace";
}
