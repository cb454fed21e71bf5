/**
 * Parses the `HostConfig` of a standalone container and validates it as dockerd does. See runconfig
 * and daemon/container.go in moby.
 */
import { failure } from "../../lib/errors.ts";
import type { ContainerRestart, HostConfig } from "../../model/host-config.ts";
import { readConsoleSize } from "../terminal-size.ts";
import { isContainerMode, readEndpoints, readNetworkMode } from "./endpoints.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { type HostCapabilities, type ParsedResources, readResources } from "./host-resources.ts";
import { readExposedPorts, readPortBindings } from "./port-bindings.ts";
import { refuseAny } from "./refusals.ts";

const restartNames = ["no", "always", "on-failure", "unless-stopped"] as const;
/** The name of the only runtime. */
export const defaultRuntime = "shoal-core";
/**
 * The names that clients may use for the runtime. The engine checks that "nvidia" is configured.
 */
const runtimes = ["", "runc", "io.containerd.runc.v2", "nvidia", defaultRuntime];
/**
 * For each namespace option: its name in Docker's error messages, followed by its valid values
 * other than `container:ID`.
 */
const namespaceModes = {
  PidMode: ["PID mode", "", "host"],
  IpcMode: ["IPC mode", "", "private", "shareable", "none", "host"],
  UTSMode: ["UTS mode", "", "host"],
  UsernsMode: ["user namespace mode", "", "host"],
  CgroupnsMode: ["cgroup namespace mode", "", "private", "host"],
} as const;

/**
 * Reads the settings that are not part of the container spec. `config` is the whole request, and
 * `host` is its HostConfig.
 */
export function readHostConfig(
  config: GoJsonReader,
  host: GoJsonReader,
  machine: HostCapabilities,
): { readonly host: HostConfig } & Omit<ParsedResources, "resources"> {
  const networkMode = readNetworkMode(config, host);
  requireNoConflict(config, host, networkMode);
  const { limits, resources, warnings } = readResources(host, machine);
  const ports = readPortBindings(host);
  const discardsPorts = networkMode === "host" && ports.length > 0;
  const restart = readContainerRestart(host);
  const autoRemove = host.flag("AutoRemove");
  // docker-py sends this field at the top level instead of in HostConfig.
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
  const parsed: HostConfig = {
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
    ports: discardsPorts ? [] : ports,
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
  const discardWarning = "Published ports are discarded when using host network mode";
  return {
    host: parsed,
    limits,
    warnings: discardsPorts ? [...warnings, discardWarning] : warnings,
  };
}

/** Reads `RestartPolicy`, which defaults to `no`. */
export function readContainerRestart(fields: GoJsonReader): ContainerRestart {
  const policy = fields.object("RestartPolicy");
  const text = policy?.text("Name") || "no";
  const count = policy?.number("MaximumRetryCount") ?? 0;
  policy?.done();
  const name = restartNames.find((candidate) => candidate === text);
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
  const sharesNetwork = isContainerMode(mode);
  const hasHostname = config.text("Hostname") !== "";
  refuseAny([
    [
      mode === "container" || mode === "container:",
      "Invalid network mode: invalid container format container:<name|id>",
    ],
    [sharesNetwork && hasHostname, "conflicting options: hostname and the network mode"],
    [
      sharesNetwork && host.texts("Links").length > 0,
      "conflicting options: container type network can't be used with links. This would result in undefined behavior",
    ],
    [
      sharesNetwork && host.texts("Dns").length > 0,
      "conflicting options: dns and the network mode",
    ],
    [
      sharesNetwork && host.texts("ExtraHosts").length > 0,
      "conflicting options: custom host-to-IP mapping and the network mode",
    ],
    [
      (sharesNetwork || mode === "host") && config.text("MacAddress") !== "",
      "conflicting options: mac-address and the network mode",
    ],
    [
      sharesNetwork && (host.entries("PortBindings").length > 0 || host.flag("PublishAllPorts")),
      "conflicting options: port publishing and the container type network mode",
    ],
    [
      sharesNetwork && config.entries("ExposedPorts").length > 0,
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
  const [description, ...validModes] = namespaceModes[name];
  const joinsContainer = (name === "PidMode" || name === "IpcMode") && /^container:./.test(mode);
  if (joinsContainer || (validModes as readonly string[]).includes(mode)) return mode;
  throw failure("invalid", `invalid ${description}: ${mode}`);
}

function readDevice(device: GoJsonReader): HostConfig["devices"][number] {
  const pathOnHost = device.text("PathOnHost");
  const parsed = {
    pathOnHost,
    pathInContainer: device.text("PathInContainer") || pathOnHost,
    permissions: device.text("CgroupPermissions") || "rwm",
  };
  device.done();
  return parsed;
}

function readDeviceRequest(request: GoJsonReader): HostConfig["deviceRequests"][number] {
  const parsed = {
    driver: request.text("Driver"),
    count: request.number("Count"),
    deviceIds: request.texts("DeviceIDs"),
    capabilities: request.lists("Capabilities"),
    options: request.textMap("Options"),
  };
  request.done();
  return parsed;
}
