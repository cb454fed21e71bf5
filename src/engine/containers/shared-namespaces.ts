/** Namespaces that a container shares with others: `--network`, `--pid` and `--ipc` of `container:NAME`. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Joins } from "../oci/namespaces.ts";
import { findByReference } from "./lookup.ts";

const prefix = "container:";

/** Id of the container whose namespace `mode` means; null: it means none. */
export function joinedId(mode: string): string | null {
  return mode.startsWith(prefix) ? mode.slice(prefix.length) : null;
}

/** The options with the ids of the containers that they name. Throws not-found in docker's words. */
export function withJoinedIds(host: HostConfig, containers: readonly Container[]): HostConfig {
  const resolved = (mode: string) => {
    const reference = joinedId(mode);
    return reference === null ? mode : `${prefix}${findByReference(containers, reference).id}`;
  };
  return {
    ...host,
    networkMode: resolved(host.networkMode),
    pidMode: resolved(host.pidMode),
    ipcMode: resolved(host.ipcMode),
  };
}

/** The namespaces of others that a container enters when it starts. Throws in docker's words when one does not run. */
export function joinsOf({ id, host }: Container, containers: readonly Container[]): Joins {
  const joins: { -readonly [K in keyof Joins]: Joins[K] } = {};
  const network = joinedId(host?.networkMode ?? "");
  if (network === id) throw failure("invalid", "cannot join own network");
  if (network !== null) {
    const what = `cannot join network of a non running container: ${network}`;
    joins.network = namespaceOf(containers, network, "net", what);
  }
  const pid = joinedId(host?.pidMode ?? "");
  if (pid !== null) {
    const what = `failed to join PID namespace: container ${pid} is not running`;
    joins.pid = namespaceOf(containers, pid, "pid", what);
  }
  const ipc = joinedId(host?.ipcMode ?? "");
  if (ipc !== null) {
    const what = `failed to join IPC namespace: container ${ipc} is not running`;
    joins.ipc = namespaceOf(containers, ipc, "ipc", what);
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

function namespaceOf(
  containers: readonly Container[],
  id: string,
  kind: string,
  whyNot: string,
): string {
  const owner = findByReference(containers, id);
  if (owner.restarting === true) {
    throw failure("conflict", `Container ${id} is restarting, wait until the container is running`);
  }
  // The status codes are dockerd's, which differ between the namespaces.
  if (owner.state !== "running") throw failure(kind === "pid" ? "internal" : "conflict", whyNot);
  return `/proc/${owner.pid}/ns/${kind}`;
}
