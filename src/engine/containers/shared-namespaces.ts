/**
 * Resolves the namespaces that a container shares through `--network`, `--pid` or `--ipc` with the
 * value `container:NAME`.
 */

import { isDeepStrictEqual } from "node:util";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { JoinedNamespaces } from "../oci/namespaces.ts";
import { needsHostIds } from "../user-namespaces/conflicts.ts";
import { findByReference } from "./lookup.ts";

const prefix = "container:";

/** Returns the container reference in a `container:ID` mode, or null for any other mode. */
export function joinedContainerId(mode: string): string | null {
  return mode.startsWith(prefix) ? mode.slice(prefix.length) : null;
}

/**
 * Replaces the container references in the namespace modes with full IDs. Throws "not-found" for an
 * unknown container, except for the owner of the network, which must only exist at the start.
 */
export function withJoinedIds(
  hostConfig: HostConfig,
  containers: readonly Container[],
): HostConfig {
  const resolveMode = (mode: string) => {
    const reference = joinedContainerId(mode);
    return reference === null ? mode : `${prefix}${findByReference(containers, reference).id}`;
  };
  const resolveNetworkMode = (mode: string) => {
    try {
      return resolveMode(mode);
    } catch (error) {
      if (error instanceof ShoalError && error.code === "not-found" && mode !== prefix) return mode;
      throw error;
    }
  };
  return {
    ...hostConfig,
    networkMode: resolveNetworkMode(hostConfig.networkMode),
    pidMode: resolveMode(hostConfig.pidMode),
    ipcMode: resolveMode(hostConfig.ipcMode),
  };
}

/**
 * Returns the changes for a container whose network belongs to one that was created after it, or
 * null if there are none. Throws "not-found" if that container still does not exist.
 */
export function resolveNetworkOwner(
  { id, host: hostConfig, spec }: Container,
  containers: readonly Container[],
): Pick<Container, "host" | "hostname" | "spec"> | null {
  const reference = joinedContainerId(hostConfig?.networkMode ?? "");
  if (hostConfig === undefined || reference === null) return null;
  const owner = findByReference(containers, reference);
  if (owner.id === reference) return null;
  if (owner.id === id) throw failure("invalid", "cannot join own network");
  const { hostname } = owner;
  const domainname = owner.host?.domainname ?? hostConfig.domainname;
  const host = { ...hostConfig, networkMode: `${prefix}${owner.id}`, domainname };
  return { host, hostname, spec: { ...spec, hostname } };
}

/**
 * Returns the paths of the namespaces that a container joins when it starts. Throws Docker's error
 * if an owning container is not running.
 */
export function resolveJoinedNamespaces(
  container: Container,
  containers: readonly Container[],
): JoinedNamespaces {
  const { id, host: hostConfig, idMapping } = container;
  const joins: { -readonly [K in keyof JoinedNamespaces]: JoinedNamespaces[K] } = {};
  const networkOwnerId = joinedContainerId(hostConfig?.networkMode ?? "");
  if (networkOwnerId === id) throw failure("invalid", "cannot join own network");
  if (networkOwnerId !== null) {
    const notRunningMessage = `cannot join network of a non running container: ${networkOwnerId}`;
    joins.network = namespacePath(containers, networkOwnerId, "net", notRunningMessage);
  }
  const pidOwnerId = joinedContainerId(hostConfig?.pidMode ?? "");
  if (pidOwnerId !== null) {
    const notRunningMessage = `failed to join PID namespace: container ${pidOwnerId} is not running`;
    joins.pid = namespacePath(containers, pidOwnerId, "pid", notRunningMessage);
  }
  const ipcOwnerId = joinedContainerId(hostConfig?.ipcMode ?? "");
  if (ipcOwnerId !== null) {
    const notRunningMessage = `failed to join IPC namespace: container ${ipcOwnerId} is not running`;
    joins.ipc = namespacePath(containers, ipcOwnerId, "ipc", notRunningMessage);
    const owner = containers.find((container) => container.id === ipcOwnerId);
    if (owner?.host?.ipcMode !== "shareable") {
      throw failure(
        "invalid",
        `failed to join IPC namespace: container ${ipcOwnerId}: non-shareable IPC (hint: use IpcMode:shareable for the donor container)`,
      );
    }
  }
  // Only a member of the user namespace that owns a namespace has privileges in it.
  for (const ownerId of [networkOwnerId, ipcOwnerId, pidOwnerId]) {
    if (ownerId === null || idMapping === undefined) continue;
    const owner = findByReference(containers, ownerId);
    if (!isDeepStrictEqual(owner.idMapping, idMapping)) {
      throw needsHostIds(
        container,
        `cannot join a namespace of container ${owner.name}, which has other IDs`,
      );
    }
    joins.user = `/proc/${owner.pid}/ns/user`;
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
  // The error code matches dockerd's, which depends on the kind of namespace.
  if (owner.state !== "running")
    throw failure(kind === "pid" ? "internal" : "conflict", notRunningMessage);
  return `/proc/${owner.pid}/ns/${kind}`;
}
