/** Applies the container defaults that depend on the API version or the cgroup version. */
import type { CreateRequest } from "../../backend/containers.ts";
import type { ClientVersion } from "../version.ts";

type Request = Pick<CreateRequest, "spec" | "host">;

export function withCreateDefaults<R extends Request>(
  request: R,
  version: ClientVersion,
  cgroupVersion: string,
): R {
  const { spec, host: hostConfig } = request;
  const sharesIpc = hostConfig.ipcMode === "" && !version.supports("1.40");
  const sharesCgroups =
    hostConfig.cgroupnsMode === "" &&
    cgroupVersion === "1" &&
    (hostConfig.privileged || !version.supports("1.41"));
  // Before API 1.44, the submounts of a read-only bind mount stay writable.
  const mounts = spec.mounts.map((mount) =>
    mount.kind === "bind" && mount.readOnly && !version.supports("1.44")
      ? { ...mount, writableBelow: true }
      : mount,
  );
  return {
    ...request,
    spec: { ...spec, mounts },
    host: {
      ...hostConfig,
      ipcMode: sharesIpc ? "shareable" : hostConfig.ipcMode,
      cgroupnsMode: sharesCgroups ? "host" : hostConfig.cgroupnsMode,
    },
  };
}
