/** Containers as `docker ps` and `docker inspect` show them. */
import { posix } from "node:path";
import type { InstantMs } from "../../lib/clock.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { declaredVolumes, isVolumesEntry } from "../../model/declared-volumes.ts";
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
  const directory = container.directory ?? container.logPath.replace(/\/[^/]*$/, "");
  const own = (name: string) => (directory === "" ? "" : `${directory}/${name}`);
  // A container in the network namespace of another one uses that one's files.
  const owner = /^container:(.+)$/.exec(container.host?.networkMode ?? "")?.[1] ?? container.id;
  const etc = (name: string) => own(name).replace(container.id, owner);
  const [path = "", ...args] = [...container.entrypoint, ...container.args];
  return {
    Id: container.id,
    Created: timeText(container.createdAt),
    Path: path,
    Args: args,
    State: writeState(container),
    Image: container.imageId,
    ResolvConfPath: etc("resolv.conf"),
    HostnamePath: etc("hostname"),
    HostsPath: etc("hosts"),
    LogPath: container.logPath,
    Name: `/${container.name}`,
    RestartCount: container.restartCount ?? 0,
    Driver: storageDriver,
    Platform: "linux",
    MountLabel: "",
    ProcessLabel: "",
    AppArmorProfile: container.appArmorProfile ?? "",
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
  const volumes = declaredVolumes(container);
  const set = (names: readonly string[]) => Object.fromEntries(names.map((name) => [name, {}]));
  return {
    Hostname: container.hostname,
    Domainname: host?.domainname ?? "",
    User: container.user,
    AttachStdin: host?.attachStdin ?? false,
    AttachStdout: host?.attachStdout ?? false,
    AttachStderr: host?.attachStderr ?? false,
    ...omitEmpty({ ExposedPorts: set(getExposedPorts(container)) }),
    Tty: spec.tty,
    OpenStdin: spec.openStdin,
    StdinOnce: host?.stdinOnce ?? false,
    Env: container.env.length === 0 ? null : container.env,
    Cmd: args.length === 0 ? null : args,
    ...(container.healthcheck !== null && { Healthcheck: writeHealth(container.healthcheck) }),
    Image: container.imageRef,
    Volumes: volumes.length === 0 ? null : set(volumes),
    WorkingDir: container.workingDir,
    Entrypoint: entrypoint.length === 0 ? null : entrypoint,
    ...omitEmpty({ MacAddress: configuredMac(container) }),
    OnBuild: null,
    Labels: container.labels,
    ...omitEmpty({ StopSignal: stopSignal }),
    ...(host !== undefined &&
      spec.stopGraceNs !== null && { StopTimeout: container.stopTimeoutSeconds }),
  };
}

/** A tmpfs of `--tmpfs` is told in HostConfig only, as in docker. */
function writeMountPoints(container: Container): readonly object[] {
  const { mounts, host, spec } = container;
  const modes = bindModes(host?.binds ?? []);
  // Docker gives the SELinux mode `z` to the volumes of `Binds` and `Mounts`.
  const labeled = new Set(
    spec.mounts
      .filter((mount) => mount.kind === "volume" && !isVolumesEntry(container, mount))
      .map(({ target }) => target),
  );
  return mounts
    .filter((mount) => !isTmpfsOption(mount))
    .map((mount) =>
      writeMountPoint(mount, modes.get(mount.target) || (labeled.has(mount.target) ? "z" : "")),
    );
}

function writeMountPoint(mount: MountPoint, mode: string): object {
  const { kind, source, target, readOnly, propagation, hostPath } = mount;
  return {
    Type: kind,
    ...(kind === "volume" && { Name: source, Driver: "local" }),
    Source: hostPath ?? (source === null ? "" : posix.resolve("/", source)),
    Destination: posix.resolve("/", target),
    Mode: mode,
    RW: !readOnly,
    Propagation: kind === "bind" ? (propagation ?? mount.defaultPropagation ?? "rprivate") : "",
  };
}
