/**
 * Resolves the namespaces that a container shares through `--network`, `--pid` or `--ipc` with the
 * value `container:NAME`.
 */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { JoinedNamespaces } from "../oci/namespaces.ts";
import { findByReference } from "./lookup.ts";

const prefix = "container:";

/** Returns the container reference in a `container:ID` mode, or null for any other mode. */
export function joinedContainerId(mode: string): string | null {
  return mode.startsWith(prefix) ? mode.slice(prefix.length) : null;
}

/**
 * Replaces the container references in the namespace modes with full IDs. Throws "not-found" for an
 * unknown container.
 */
export function withJoinedIds(host: HostConfig, containers: readonly Container[]): HostConfig {
  const resolveMode = (mode: string) => {
    const reference = joinedContainerId(mode);
    return reference === null ? mode : `${prefix}${findByReference(containers, reference).id}`;
  };
  return {
    ...host,
    networkMode: resolveMode(host.networkMode),
    pidMode: resolveMode(host.pidMode),
    ipcMode: resolveMode(host.ipcMode),
  };
}

/**
 * Returns the paths of the namespaces that a container joins when it starts. Throws Docker's error
 * if an owning container is not running.
 */
export function resolveJoinedNamespaces(
  { id, host }: Container,
  containers: readonly Container[],
): JoinedNamespaces {
  const joins: { -readonly [K in keyof JoinedNamespaces]: JoinedNamespaces[K] } = {};
  const network = joinedContainerId(host?.networkMode ?? "");
  if (network === id) throw failure("invalid", "cannot join own network");
  if (network !== null) {
    const notRunningMessage = `cannot join network of a non running container: ${network}`;
    joins.network = namespacePath(containers, network, "net", notRunningMessage);
  }
  const pid = joinedContainerId(host?.pidMode ?? "");
  if (pid !== null) {
    const notRunningMessage = `failed to join PID namespace: container ${pid} is not running`;
    joins.pid = namespacePath(containers, pid, "pid", notRunningMessage);
  }
  const ipc = joinedContainerId(host?.ipcMode ?? "");
  if (ipc !== null) {
    const notRunningMessage = `failed to join IPC namespace: container ${ipc} is not running`;
    joins.ipc = namespacePath(containers, ipc, "ipc", notRunningMessage);
    const owner = containers.find((container) => container.id === ipc);
    if (owner?.host?.ipcMode !== "shareable") {
      throw failure(
        "invalid",
        `failed to join IPC namespace: container ${ipc}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)`,
      );
    }
  }
  return joins;
}

function namespacePath(
  containers: readonly Container[],
  id: string,
  kind: string,
  notRunningMessage: string,
): string {
  const owner = findByReference(containers, id);
  if (owner.restarting === true) {
    throw failure("conflict", `Container ${id} is restarting, wait until the container is running`);
  }
  // The status codes are dockerd's, which differ between the namespaces.
  if (owner.state !== "running")
    throw failure(kind === "pid" ? "internal" : "conflict", notRunningMessage);
  return `/proc/${owner.pid}/ns/${kind}`;
}
