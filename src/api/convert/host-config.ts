/** `HostConfig` of a user's container, checked as dockerd checks it (moby runconfig, daemon/container.go). */
import { failure } from "../../lib/errors.ts";
import type { ContainerRestart, HostConfig } from "../../model/host-config.ts";
import { readConsoleSize } from "../terminal-size.ts";
import { isContainerMode, readEndpoints, readNetworkMode } from "./endpoints.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { type Machine, type ReadResources, readResources } from "./host-resources.ts";
import { readExposedPorts, readPortBindings } from "./port-bindings.ts";
import { refuseAny } from "./refusals.ts";

const restartNames = ["no", "always", "on-failure", "unless-stopped"] as const;
/** The one runtime that there is. */
export const defaultRuntime = "shoal-core";
/** Names by which clients ask for it. The engine checks that "nvidia" is configured. */
const runtimes = ["", "runc", "io.containerd.runc.v2", "nvidia", defaultRuntime];
/** Which words each namespace option knows beside `container:ID`, and how docker calls the option. */
const namespaceModes = {
  PidMode: ["PID mode", "", "host"],
  IpcMode: ["IPC mode", "", "private", "shareable", "none", "host"],
  UTSMode: ["UTS mode", "", "host"],
  UsernsMode: ["user namespace mode", "", "host"],
  CgroupnsMode: ["cgroup namespace mode", "", "private", "host"],
} as const;

/** Reads everything that is no part of a container's spec. `config` is the whole request, `host` its HostConfig. */
export function readHostConfig(
  config: GoJsonReader,
  host: GoJsonReader,
  machine: Machine,
): { readonly host: HostConfig } & Omit<ReadResources, "resources"> {
  const networkMode = readNetworkMode(config, host);
  requireNoConflict(config, host, networkMode);
  const { limits, resources, warnings } = readResources(host, machine);
  const ports = readPortBindings(host);
  const isDiscarded = networkMode === "host" && ports.length > 0;
  const restart = readContainerRestart(host);
  const autoRemove = host.flag("AutoRemove");
  // docker-py has it beside HostConfig.
  const runtime = host.text("Runtime") || config.text("Runtime");
  const storageOptions = host.textMap("StorageOpt");
  refuseAny([
    [
      autoRemove && restart.name !== "no",
      "can't create 'AutoRemove' container with restart policy",
    ],
    [!runtimes.includes(runtime), `unknown or invalid runtime name: ${runtime}`],
    [
      Object.hasOwn(host.textMap("Annotations"), ""),
      "invalid Annotations: the empty string is not permitted as an annotation key",
    ],
    [host.number("ShmSize") < 0, "SHM size can not be less than 0"],
    [
      Object.keys(storageOptions).length > 0,
      "--storage-opt is supported only for overlay over xfs with 'pquota' mount option.",
    ],
    [
      !["", "default"].includes(host.text("Isolation")),
      `invalid --isolation: ${JSON.stringify(host.text("Isolation"))} - linux only supports 'default'`,
    ],
  ]);
  host.ignore("ContainerIDFile", "Cgroup");
  const terminalSize = readConsoleSize(host);
  const read: HostConfig = {
    restart,
    autoRemove,
    privileged: host.flag("Privileged"),
    networkMode,
    endpoints: readEndpoints(config, host, networkMode),
    pidMode: readMode(host, "PidMode"),
    ipcMode: readMode(host, "IpcMode"),
    utsMode: readMode(host, "UTSMode"),
    cgroupnsMode: readMode(host, "CgroupnsMode"),
    usernsMode: readMode(host, "UsernsMode"),
    ports: isDiscarded ? [] : ports,
    publishAll: host.flag("PublishAllPorts"),
    exposedPorts: readExposedPorts(config),
    binds: host.texts("Binds"),
    volumesFrom: host.texts("VolumesFrom"),
    volumeDriver: host.text("VolumeDriver"),
    resources,
    devices: host.objects("Devices").map(readDevice),
    deviceCgroupRules: host.texts("DeviceCgroupRules"),
    deviceRequests: host.objects("DeviceRequests").map(readDeviceRequest),
    shmBytes: host.number("ShmSize"),
    cgroupParent: host.text("CgroupParent"),
    securityOptions: host.texts("SecurityOpt"),
    maskedPaths: host.has("MaskedPaths") ? host.texts("MaskedPaths") : null,
    readonlyPaths: host.has("ReadonlyPaths") ? host.texts("ReadonlyPaths") : null,
    runtime,
    domainname: config.text("Domainname"),
    annotations: host.textMap("Annotations"),
    storageOptions,
    attachStdin: config.flag("AttachStdin"),
    attachStdout: config.flag("AttachStdout"),
    attachStderr: config.flag("AttachStderr"),
    stdinOnce: config.flag("StdinOnce"),
    ...(terminalSize !== null && { terminalSize }),
  };
  const discarded = "Published ports are discarded when using host network mode";
  return { host: read, limits, warnings: isDiscarded ? [...warnings, discarded] : warnings };
}

/** Reads `RestartPolicy`; `no` where it is unset. */
export function readContainerRestart(fields: GoJsonReader): ContainerRestart {
  const policy = fields.object("RestartPolicy");
  const text = policy?.text("Name") || "no";
  const count = policy?.number("MaximumRetryCount") ?? 0;
  policy?.done();
  const name = restartNames.find((one) => one === text);
  if (name === undefined) {
    throw failure(
      "invalid",
      `invalid restart policy: unknown policy '${text}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'`,
    );
  }
  refuseAny([
    [
      name !== "on-failure" && count !== 0,
      `invalid restart policy: maximum retry count can only be used with 'on-failure'${count < 0 ? " and cannot be negative" : ""}`,
    ],
    [count < 0, "invalid restart policy: maximum retry count cannot be negative"],
  ]);
  return { name, maximumRetryCount: count };
}

function requireNoConflict(config: GoJsonReader, host: GoJsonReader, mode: string): void {
  const shares = isContainerMode(mode);
  const hasHostname = config.text("Hostname") !== "";
  refuseAny([
    [
      mode === "container" || mode === "container:",
      "Invalid network mode: invalid container format container:<name|id>",
    ],
    [shares && hasHostname, "conflicting options: hostname and the network mode"],
    [
      shares && host.texts("Links").length > 0,
      "conflicting options: container type network can't be used with links. This would result in undefined behavior",
    ],
    [shares && host.texts("Dns").length > 0, "conflicting options: dns and the network mode"],
    [
      shares && host.texts("ExtraHosts").length > 0,
      "conflicting options: custom host-to-IP mapping and the network mode",
    ],
    [
      (shares || mode === "host") && config.text("MacAddress") !== "",
      "conflicting options: mac-address and the network mode",
    ],
    [
      shares && (host.entries("PortBindings").length > 0 || host.flag("PublishAllPorts")),
      "conflicting options: port publishing and the container type network mode",
    ],
    [
      shares && config.entries("ExposedPorts").length > 0,
      "conflicting options: port exposing and the container type network mode",
    ],
    [
      host.text("UTSMode") === "host" && hasHostname,
      "conflicting options: hostname and the UTS mode",
    ],
    [
      mode === "host" && host.texts("Links").length > 0,
      "conflicting options: host type networking can't be used with links. This would result in undefined behavior",
    ],
  ]);
}

function readMode(host: GoJsonReader, name: keyof typeof namespaceModes): string {
  const mode = host.text(name);
  const [what, ...known] = namespaceModes[name];
  const joins = (name === "PidMode" || name === "IpcMode") && /^container:./.test(mode);
  if (joins || (known as readonly string[]).includes(mode)) return mode;
  throw failure("invalid", `invalid ${what}: ${mode}`);
}

function readDevice(device: GoJsonReader): HostConfig["devices"][number] {
  const pathOnHost = device.text("PathOnHost");
  const read = {
    pathOnHost,
    pathInContainer: device.text("PathInContainer") || pathOnHost,
    permissions: device.text("CgroupPermissions") || "rwm",
  };
  device.done();
  return read;
}

function readDeviceRequest(request: GoJsonReader): HostConfig["deviceRequests"][number] {
  const read = {
    driver: request.text("Driver"),
    count: request.number("Count"),
    deviceIds: request.texts("DeviceIDs"),
    capabilities: request.lists("Capabilities"),
    options: request.textMap("Options"),
  };
  request.done();
  return read;
}
