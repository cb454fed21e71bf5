/** Converts containers to the JSON for `docker ps` and `docker inspect`. */

import { posix } from "node:path";
import type { InstantMs } from "../../lib/clock.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { declaredVolumes, isVolumesEntry } from "../../model/declared-volumes.ts";
import { getHostConfig } from "../../model/task-options.ts";
import { bindModes, isTmpfsOption } from "./binds.ts";
import {
  configuredMac,
  getExposedPorts,
  type NodeNetworkIds,
  networkMode,
  writeEndpoints,
  writeNetworkSettings,
  writePublishedPorts,
} from "./container-networks.ts";
import { writeHealth } from "./container-spec.ts";
import { getStatus, statusText, writeState } from "./container-state.ts";
import { omitEmpty } from "./omit-empty.ts";
import { withRequestedLists } from "./requested-fields.ts";
import { formatTime } from "./time.ts";
import { writeHostConfig } from "./write-host-config.ts";

/** Converts a container to a list entry. */
export function writeContainerSummary(
  container: Container,
  now: InstantMs,
  networkIds: NodeNetworkIds,
): object {
  const { host: hostConfig, entrypoint, args } = container;
  const [path = "", ...words] = [...entrypoint, ...args];
  return {
    Id: container.id,
    Names: [`/${container.name}`],
    Image: container.imageRef,
    ImageID: container.imageId,
    Command: [path, ...words.map((word) => (word.includes(" ") ? `'${word}'` : word))].join(" "),
    Created: Math.floor(container.createdAt / 1000),
    Ports: writePublishedPorts(container),
    Labels: container.labels,
    State: getStatus(container),
    Status: statusText(container, now),
    HostConfig: {
      NetworkMode: networkMode(container),
      ...omitEmpty({ Annotations: hostConfig?.annotations }),
    },
    NetworkSettings: { Networks: writeEndpoints(container, networkIds) },
    Mounts: writeMountPoints(container),
  };
}

/** Converts a container to an inspect response. */
export function writeContainer(
  container: Container,
  storageDriver: string,
  execIds: readonly string[],
  networkIds: NodeNetworkIds,
): object {
  const directory = container.directory ?? container.logPath.replace(/\/[^/]*$/, "");
  const containerPath = (name: string) => (directory === "" ? "" : `${directory}/${name}`);
  // A container that joins another container's network namespace uses that container's /etc files.
  const owner = /^container:(.+)$/.exec(container.host?.networkMode ?? "")?.[1] ?? container.id;
  const etcPath = (name: string) => containerPath(name).replace(container.id, owner);
  const [path = "", ...args] = [...container.entrypoint, ...container.args];
  return {
    Id: container.id,
    Created: formatTime(container.createdAt),
    Path: path,
    Args: args,
    State: writeState(container),
    Image: container.imageId,
    ResolvConfPath: etcPath("resolv.conf"),
    HostnamePath: etcPath("hostname"),
    HostsPath: etcPath("hosts"),
    LogPath: container.logPath,
    Name: `/${container.name}`,
    RestartCount: container.restartCount ?? 0,
    Driver: storageDriver,
    Platform: "linux",
    MountLabel: container.selinuxLabels?.mount ?? "",
    ProcessLabel: container.selinuxLabels?.process ?? "",
    AppArmorProfile: container.appArmorProfile ?? "",
    ExecIDs: execIds.length === 0 ? null : execIds,
    HostConfig: writeHostConfig(container),
    GraphDriver: {
      Data: omitEmpty({
        UpperDir: containerPath("rootfs/upper"),
        WorkDir: containerPath("rootfs/work"),
        // The root filesystem is mounted only in the container's mount namespace.
        MergedDir: container.state === "running" ? `/proc/${container.pid}/root` : "",
      }),
      Name: storageDriver,
    },
    Mounts: writeMountPoints(container),
    Config: withRequestedLists(writeConfig(container), container.host),
    NetworkSettings: writeNetworkSettings(container, networkIds),
  };
}

function writeConfig(container: Container): Record<string, unknown> {
  const { host: hostConfig, spec, entrypoint, args } = container;
  // The default, SIGTERM, is reported only if it was set explicitly.
  const stopSignal = spec.stopSignal || container.stopSignal.replace(/^SIGTERM$/, "");
  // A health check without a test does not run, but is reported.
  const health = container.healthcheck ?? spec.health;
  const volumes = declaredVolumes(container);
  const toGoSet = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, {}]));
  return {
    Hostname: container.hostname,
    Domainname: getHostConfig(container)?.domainname ?? "",
    User: container.user,
    AttachStdin: hostConfig?.attachStdin ?? false,
    AttachStdout: hostConfig?.attachStdout ?? false,
    AttachStderr: hostConfig?.attachStderr ?? false,
    ...omitEmpty({ ExposedPorts: toGoSet(getExposedPorts(container)) }),
    Tty: spec.tty,
    OpenStdin: spec.openStdin,
    StdinOnce: hostConfig?.stdinOnce ?? false,
    Env: container.env.length === 0 ? null : container.env,
    Cmd: args.length === 0 ? null : args,
    ...(health !== null && { Healthcheck: writeHealth(health) }),
    Image: container.imageRef,
    Volumes: volumes.length === 0 ? null : toGoSet(volumes),
    WorkingDir: container.workingDir,
    Entrypoint: entrypoint.length === 0 ? null : entrypoint,
    ...omitEmpty({ MacAddress: configuredMac(container) }),
    OnBuild: null,
    Labels: container.labels,
    ...omitEmpty({ StopSignal: stopSignal, Shell: spec.shell }),
    ...(hostConfig !== undefined &&
      spec.stopGraceNs !== null && { StopTimeout: container.stopTimeoutSeconds }),
    ...hostConfig?.requestedConfig,
  };
}

/** Returns the `Mounts` field. As in Docker, a `--tmpfs` mount appears only in HostConfig. */
function writeMountPoints(container: Container): readonly object[] {
  const { mounts, host: hostConfig, spec } = container;
  const modes = bindModes(hostConfig?.binds ?? []);
  // Docker gives the SELinux mode `z` to the volumes of `Binds` and `Mounts`.
  const selinuxLabeledTargets = new Set(
    spec.mounts
      .filter((mount) => mount.kind === "volume" && !isVolumesEntry(container, mount))
      .map(({ target }) => target),
  );
  return mounts
    .filter((mount) => !isTmpfsOption(container, mount))
    .map((mount) =>
      writeMountPoint(
        mount,
        modes.get(mount.target) || (selinuxLabeledTargets.has(mount.target) ? "z" : ""),
      ),
    );
}

function writeMountPoint(mount: MountPoint, mode: string): object {
  const { kind, source, target, readOnly, propagation, hostPath } = mount;
  return {
    Type: kind,
    ...(kind === "volume" && { Name: source, Driver: mount.driver ?? "local" }),
    ...(kind === "image" && { Name: source }),
    Source: mount.imageId ?? hostPath ?? (source === null ? "" : posix.resolve("/", source)),
    Destination: posix.resolve("/", target),
    Mode: mode,
    RW: !readOnly,
    Propagation:
      kind === "bind" || kind === "image"
        ? (propagation ?? mount.defaultPropagation ?? "rprivate")
        : "",
  };
}
