/** Translates the mounts of a node's own paths. */
import { posix } from "node:path";
import { labelText, shoalLabels } from "../../../../model/labels.ts";
import type { Dict } from "../../files/yaml-node.ts";
import { type DeclaredMount, getWrittenSource, restate } from "./declared-mounts.ts";
import { pathBelow } from "./paths.ts";
import {
  getSelinuxOption,
  getServiceLabels,
  staysWithHostPaths,
  type TranslatedMount,
  type Translation,
} from "./translation.ts";

const socketPaths = ["/var/run/docker.sock", "/run/docker.sock"];
/** The paths that mean the same on every node. */
const timeZonePaths = /^\/(etc\/(localtime|timezone)|usr\/share\/zoneinfo(\/.*)?)$/;
/** A directory in the place of one of these would break the node's own programs. */
const systemPaths =
  /^\/(dev|proc|sys)(\/|$)|\.sock(et)?$|^\/etc\/(machine-id|hostname|os-release)$|^\/(usr\/(local\/)?)?s?bin\//;

export function translateHostPath(mount: DeclaredMount, translation: Translation): TranslatedMount {
  const { service, source, target, node } = mount;
  const isDockerSocket = posix.basename(source) === "docker.sock";
  if (isDockerSocket && canUseTaskSocket(mount, translation)) {
    const access = labelText(shoalLabels.api, getServiceLabels(translation, service));
    const message =
      access === undefined
        ? `${target} is a limited socket (shoal.api=discover) that shows services and containers, but changes nothing; for more, set the label shoal.api=user:NAME under deploy, or mount /run/shoal/shoal.sock, which gives root access and needs the host's IDs`
        : `${target} is a limited socket (shoal.api=${access})`;
    const note = { kind: access === undefined ? "warning" : "mount", message } as const;
    return { service, value: null, labels: { [shoalLabels.api.key]: "discover" }, note };
  }
  const path = isDockerSocket && !source.startsWith("/run/") ? "/var/run/docker.sock" : source;
  const isPortable = timeZonePaths.test(path);
  const create = node.child("bind").child("create_host_path");
  const isCreated = !isPortable && !systemPaths.test(path) && (!create.isSet || create.boolean());
  const options = (node.child("bind").value ?? {}) as Dict;
  const selinux = getSelinuxOption(mount);
  const bind = { ...options, ...(selinux && { selinux }), create_host_path: isCreated };
  const value = restate(mount, { source: path, bind });
  const isFree = isPortable || !staysWithHostPaths(translation, service);
  const isHome = getWrittenSource(node).startsWith("~");
  const message = [
    `${target} is the node's own ${path}`,
    isCreated ? ", which is created if it is missing" : ", which must exist",
    isFree ? "" : "; each task stays on the node where it first runs, which a constraint selects",
    isDockerSocket
      ? "; this socket gives root access, and with the target /var/run/docker.sock it would be a limited one"
      : "",
    isHome ? "; ~ is the home directory on the client, so write the absolute path" : "",
  ].join("");
  const isWritten = isCreated && !mount.isReadOnly;
  return {
    service,
    value,
    ...(!isFree && { hostPath: { path, isWritten } }),
    note: { kind: isDockerSocket || isHome ? "warning" : "mount", message },
  };
}

/** The limited socket has a fixed path, and cannot be inside a mounted directory of the node. */
function canUseTaskSocket({ service, target }: DeclaredMount, { mounts }: Translation): boolean {
  const coversSocket = (other: DeclaredMount) =>
    other.kind === "host" && socketPaths.some((path) => pathBelow(other.target, path));
  return (
    socketPaths.includes(target) &&
    !mounts.some((other) => other.service === service && coversSocket(other))
  );
}
