/** Refuses what a container with a user namespace cannot have. */
import { failure, type ShoalError } from "../../lib/errors.ts";
import { buildLabel, type Container } from "../../model/container.ts";
import { findLastId, toHostId } from "../../model/id-mapping.ts";
import { isBuiltInRuntime } from "../../model/runtimes.ts";
import { getHostConfig } from "../../model/task-options.ts";
import type { IdRange } from "../../model/user-namespace.ts";
import type { ContainerUser } from "../oci/user.ts";

/** Returns an error that also says how the container can get the host's IDs. */
export function needsHostIds(
  { host, spec }: Pick<Container, "host"> & Partial<Pick<Container, "spec">>,
  reason: string,
): ShoalError {
  if (spec?.labels[buildLabel] !== undefined)
    return failure("invalid", `${reason}; change the step, or build the image elsewhere`);
  const setting = host ? "use --userns=host" : "set the service's label shoal.userns=off";
  return failure("invalid", `${reason}; to run with the host's IDs, ${setting}`);
}

/** The first three messages are those of dockerd (moby daemon/daemon_unix.go). */
export function refuseHostAccess(container: Container): void {
  if (container.idMapping === undefined) return;
  const hostConfig = getHostConfig(container);
  const conflicts = [
    hostConfig?.privileged &&
      "privileged mode is incompatible with user namespaces.  You must run the container in the host namespace when running privileged mode",
    container.hostNetwork &&
      "cannot share the host's network namespace when user namespaces are enabled",
    hostConfig?.pidMode === "host" &&
      "cannot share the host PID namespace when user namespaces are enabled",
    container.runtime &&
      !isBuiltInRuntime(container.runtime) &&
      `the runtime ${container.runtime} cannot be used with a user namespace`,
  ];
  const conflict = conflicts.find(Boolean);
  if (conflict) throw needsHostIds(container, conflict);
}

/** Returns the host's IDs of an owner in the container. Throws if one of them is not mapped. */
export function toHostOwner(
  container: Pick<Container, "host" | "idMapping">,
  { uid, gid }: { readonly uid: number; readonly gid: number },
): { readonly uid: number; readonly gid: number } {
  const { idMapping } = container;
  if (idMapping === undefined) return { uid, gid };
  const translate = (kind: string, id: number, ranges: readonly IdRange[]) => {
    const hostId = toHostId(ranges, id);
    if (hostId !== null) return hostId;
    const reason = `the ${kind} ID ${id} does not exist in the container's user namespace, whose IDs end at ${findLastId(ranges)}; use a lower ID`;
    throw needsHostIds(container, reason);
  };
  return {
    uid: translate("user", uid, idMapping.uids),
    gid: translate("group", gid, idMapping.gids),
  };
}

export function requireMappedUser(container: Container, user: ContainerUser): void {
  for (const gid of [user.gid, ...user.additionalGids]) toHostOwner(container, { ...user, gid });
}
