/** Containers as `docker ps` and `docker inspect` show them. */
import type { InstantMs } from "../../lib/clock.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { bindModes, isTmpfsOption } from "./binds.ts";
import {
  configuredMac,
  type NodeNetworkIds,
  networkMode,
  writeEndpoints,
  writeNetworkSettings,
  writePublishedPorts,
} from "./container-networks.ts";
import { writeHealth } from "./container-spec.ts";
import { statusOf, statusText, writeState } from "./container-state.ts";
import { omitEmpty } from "./omit-empty.ts";
import { timeText } from "./time.ts";
import { writeHostConfig } from "./write-host-config.ts";

/** A container of a list. */
export function writeContainerSummary(
  container: Container,
  now: InstantMs,
  networkIds: NodeNetworkIds,
): object {
  const { host, entrypoint, args } = container;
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
    State: statusOf(container),
    Status: statusText(container, now),
    HostConfig: {
      NetworkMode: networkMode(container),
      ...omitEmpty({ Annotations: host?.annotations }),
    },
    NetworkSettings: { Networks: writeEndpoints(container, networkIds) },
    Mounts: writeMountPoints(container),
  };
}

/** An inspected container. */
export function writeContainer(
  container: Container,
  storageDriver: string,
  execIds: readonly string[],
  networkIds: NodeNetworkIds,
): object {
  // The container's own files lie beside its log.
  const directory = container.logPath.replace(/\/[^/]*$/, "");
  const own = (name: string) => (directory === "" ? "" : `${directory}/${name}`);
  const [path = "", ...args] = [...container.entrypoint, ...container.args];
  return {
    Id: container.id,
    Created: timeText(container.createdAt),
    Path: path,
    Args: args,
    State: writeState(container),
    Image: container.imageId,
    ResolvConfPath: own("resolv.conf"),
    HostnamePath: own("hostname"),
    HostsPath: own("hosts"),
    LogPath: container.logPath,
    Name: `/${container.name}`,
    RestartCount: container.restartCount ?? 0,
    Driver: storageDriver,
    Platform: "linux",
    MountLabel: "",
    ProcessLabel: "",
    AppArmorProfile: "",
    ExecIDs: execIds.length === 0 ? null : execIds,
    HostConfig: writeHostConfig(container),
    GraphDriver: {
      Data: omitEmpty({
        UpperDir: own("rootfs/upper"),
        WorkDir: own("rootfs/work"),
        // The root is mounted for the container alone.
        MergedDir: container.state === "running" ? `/proc/${container.pid}/root` : "",
      }),
      Name: storageDriver,
    },
    Mounts: writeMountPoints(container),
    Config: writeConfig(container),
    NetworkSettings: writeNetworkSettings(container, networkIds),
  };
}

function writeConfig(container: Container): object {
  const { host, spec, entrypoint, args } = container;
  // Docker's own is told by nobody.
  const stopSignal = spec.stopSignal || container.stopSignal.replace(/^SIGTERM$/, "");
  const volumes = container.mounts.filter(({ isAnonymous }) => isAnonymous);
  const set = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, {}]));
  return {
    Hostname: container.hostname,
    Domainname: host?.domainname ?? "",
    User: container.user,
    AttachStdin: host?.attachStdin ?? false,
    AttachStdout: host?.attachStdout ?? false,
    AttachStderr: host?.attachStderr ?? false,
    ...omitEmpty({ ExposedPorts: set(host?.exposedPorts ?? []) }),
    Tty: spec.tty,
    OpenStdin: spec.openStdin,
    StdinOnce: host?.stdinOnce ?? false,
    Env: container.env,
    Cmd: args.length === 0 ? null : args,
    ...(container.healthcheck !== null && { Healthcheck: writeHealth(container.healthcheck) }),
    Image: container.imageRef,
    Volumes: volumes.length === 0 ? null : set(volumes.map(({ target }) => target)),
    WorkingDir: container.workingDir,
    Entrypoint: entrypoint.length === 0 ? null : entrypoint,
    ...omitEmpty({ MacAddress: configuredMac(container) }),
    OnBuild: null,
    Labels: container.labels,
    ...omitEmpty({ StopSignal: stopSignal }),
    ...(spec.stopGraceNs !== null && { StopTimeout: container.stopTimeoutSeconds }),
  };
}

/** A tmpfs of `--tmpfs` is told in HostConfig only, as in docker. */
function writeMountPoints({ mounts, host }: Container): readonly object[] {
  const modes = bindModes(host?.binds ?? []);
  return mounts
    .filter((mount) => !isTmpfsOption(mount))
    .map((mount) => writeMountPoint(mount, modes.get(mount.target) ?? ""));
}

function writeMountPoint(mount: MountPoint, mode: string): object {
  const { kind, source, target, readOnly, propagation, hostPath, isAnonymous } = mount;
  return {
    Type: kind,
    ...(kind === "volume" && { Name: source, Driver: "local" }),
    Source: hostPath ?? source ?? "",
    Destination: target,
    // Docker marks every volume with a name as shared among SELinux labels.
    Mode: mode || (kind === "volume" && !isAnonymous ? "z" : ""),
    RW: !readOnly,
    Propagation: kind === "bind" ? (propagation ?? "rprivate") : "",
  };
}
