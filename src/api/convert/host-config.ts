/**
 * Parses the `HostConfig` of a standalone container and validates it as dockerd does. See runconfig
 * and daemon/container.go in moby.
 */

import { failure } from "../../lib/errors.ts";
import type { ContainerRestart, HostConfig } from "../../model/host-config.ts";
import { findStorageOptionProblem } from "../../model/layer-limit.ts";
import { readConsoleSize } from "../terminal-size.ts";
import { isContainerMode, readEndpoints, readNetworkMode } from "./endpoints.ts";
import type { GoJsonReader } from "./go-json-reader.ts";
import { type HostCapabilities, type ParsedResources, readResources } from "./host-resources.ts";
import { readExposedPorts, readPortBindings } from "./port-bindings.ts";
import { throwFirstFailure } from "./refusals.ts";
import { readRequested } from "./requested-fields.ts";

const restartNames = ["no", "always", "on-failure", "unless-stopped"] as const;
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
 * `hostFields` is its HostConfig.
 */
export function readHostConfig(
  config: GoJsonReader,
  hostFields: GoJsonReader,
  capabilities: HostCapabilities,
): { readonly host: HostConfig } & Omit<ParsedResources, "resources"> {
  const networkMode = readNetworkMode(config, hostFields);
  validateNetworkConflicts(config, hostFields, networkMode);
  const { limits, resources, warnings } = readResources(hostFields, capabilities);
  const ports = readPortBindings(hostFields);
  const discardsPorts = networkMode === "host" && ports.length > 0;
  const restart = readContainerRestart(hostFields);
  const autoRemove = hostFields.flag("AutoRemove");
  // docker-py sends this field at the top level instead of in HostConfig.
  const runtime = hostFields.text("Runtime") || config.text("Runtime");
  const storageOptions = hostFields.textMap("StorageOpt");
  const storageProblem = findStorageOptionProblem(storageOptions);
  throwFirstFailure([
    [
      autoRemove && restart.name !== "no",
      "can't create 'AutoRemove' container with restart policy",
    ],
    [
      Object.hasOwn(hostFields.textMap("Annotations"), ""),
      "invalid Annotations: the empty string is not permitted as an annotation key",
    ],
    [hostFields.number("ShmSize") < 0, "SHM size can not be less than 0"],
    [storageProblem !== null, storageProblem ?? ""],
    [
      !["", "default"].includes(hostFields.text("Isolation").toLowerCase()),
      `invalid --isolation: ${JSON.stringify(hostFields.text("Isolation"))} - linux only supports 'default'`,
    ],
  ]);
  const effectivePorts = discardsPorts ? [] : ports;
  const terminalSize = readConsoleSize(hostFields);
  const parsed: HostConfig = {
    restart,
    autoRemove,
    privileged: hostFields.flag("Privileged"),
    networkMode,
    endpoints: readEndpoints(config, hostFields, networkMode),
    pidMode: readMode(hostFields, "PidMode"),
    ipcMode: readMode(hostFields, "IpcMode"),
    utsMode: readMode(hostFields, "UTSMode"),
    cgroupnsMode: readMode(hostFields, "CgroupnsMode"),
    usernsMode: readMode(hostFields, "UsernsMode"),
    ports: effectivePorts,
    publishAll: hostFields.flag("PublishAllPorts"),
    exposedPorts: readExposedPorts(config),
    binds: hostFields.strings("Binds"),
    volumesFrom: hostFields.strings("VolumesFrom"),
    volumeDriver: hostFields.text("VolumeDriver"),
    resources,
    devices: hostFields.objects("Devices", readDevice),
    deviceCgroupRules: hostFields.strings("DeviceCgroupRules"),
    deviceRequests: hostFields.objects("DeviceRequests", readDeviceRequest),
    shmBytes: hostFields.number("ShmSize"),
    cgroupParent: hostFields.text("CgroupParent"),
    securityOptions: hostFields.strings("SecurityOpt"),
    maskedPaths: hostFields.has("MaskedPaths") ? hostFields.strings("MaskedPaths") : null,
    readonlyPaths: hostFields.has("ReadonlyPaths") ? hostFields.strings("ReadonlyPaths") : null,
    runtime,
    domainname: config.text("Domainname"),
    annotations: hostFields.textMap("Annotations"),
    storageOptions,
    attachStdin: config.flag("AttachStdin"),
    attachStdout: config.flag("AttachStdout"),
    attachStderr: config.flag("AttachStderr"),
    stdinOnce: config.flag("StdinOnce"),
    ...(terminalSize !== null && { terminalSize }),
    ...readRequested(config, hostFields, effectivePorts),
  };
  const discardWarning = "Published ports are discarded when using host network mode";
  const sizeWarning =
    "The container is killed shortly after it exceeds --storage-opt size. Its writes do not fail at that size.";
  return {
    host: parsed,
    limits,
    warnings: [
      ...warnings,
      ...(discardsPorts ? [discardWarning] : []),
      ...("size" in storageOptions ? [sizeWarning] : []),
    ],
  };
}

/** Reads `RestartPolicy`, which defaults to `no`. */
export function readContainerRestart(fields: GoJsonReader): ContainerRestart {
  const policy = fields.object("RestartPolicy");
  const text = policy?.text("Name") || "no";
  const count = policy?.number("MaximumRetryCount") ?? 0;
  policy?.rejectUnknownFields();
  const name = restartNames.find((candidate) => candidate === text);
  if (name === undefined) {
    throw failure(
      "invalid",
      `invalid restart policy: unknown policy '${text}'; use one of 'no', 'always', 'on-failure', or 'unless-stopped'`,
    );
  }
  throwFirstFailure([
    [
      name !== "on-failure" && count !== 0,
      `invalid restart policy: maximum retry count can only be used with 'on-failure'${count < 0 ? " and cannot be negative" : ""}`,
    ],
    [count < 0, "invalid restart policy: maximum retry count cannot be negative"],
  ]);
  return { name, maximumRetryCount: count };
}

function validateNetworkConflicts(
  config: GoJsonReader,
  hostFields: GoJsonReader,
  mode: string,
): void {
  const sharesNetwork = isContainerMode(mode);
  const hasHostname = config.text("Hostname") !== "";
  throwFirstFailure([
    [
      mode === "container" || mode === "container:",
      "Invalid network mode: invalid container format container:<name|id>",
    ],
    [sharesNetwork && hasHostname, "conflicting options: hostname and the network mode"],
    [
      sharesNetwork && hostFields.strings("Links").length > 0,
      "conflicting options: container type network can't be used with links. This would result in undefined behavior",
    ],
    [
      sharesNetwork && hostFields.strings("Dns").length > 0,
      "conflicting options: dns and the network mode",
    ],
    [
      sharesNetwork && hostFields.strings("ExtraHosts").length > 0,
      "conflicting options: custom host-to-IP mapping and the network mode",
    ],
    [
      (sharesNetwork || mode === "host") && config.text("MacAddress") !== "",
      "conflicting options: mac-address and the network mode",
    ],
    [
      sharesNetwork &&
        (hostFields.entries("PortBindings").length > 0 || hostFields.flag("PublishAllPorts")),
      "conflicting options: port publishing and the container type network mode",
    ],
    [
      sharesNetwork && config.entries("ExposedPorts").length > 0,
      "conflicting options: port exposing and the container type network mode",
    ],
    [
      hostFields.text("UTSMode") === "host" && hasHostname,
      "conflicting options: hostname and the UTS mode",
    ],
    [
      mode === "host" && hostFields.strings("Links").length > 0,
      "conflicting options: host type networking can't be used with links. This would result in undefined behavior",
    ],
  ]);
}

function readMode(hostFields: GoJsonReader, name: keyof typeof namespaceModes): string {
  const mode = hostFields.text(name);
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
  device.rejectUnknownFields();
  return parsed;
}

function readDeviceRequest(request: GoJsonReader): HostConfig["deviceRequests"][number] {
  const parsed = {
    driver: request.text("Driver"),
    count: request.number("Count"),
    deviceIds: request.strings("DeviceIDs"),
    capabilities: request.stringLists("Capabilities"),
    options: request.textMap("Options"),
  };
  request.rejectUnknownFields();
  return parsed;
}
