/**
 * Parses the body of `POST /containers/create`, which is a container configuration with nested
 * `HostConfig` and `NetworkingConfig`.
 */
import { isIP } from "node:net";
import type { CreateRequest } from "../../backend/containers.ts";
import { nsPerMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { nsPerSecond } from "../../model/defaults.ts";
import { validateEtcEntries } from "../../model/etc-entries.ts";
import type { ContainerSpec, HealthConfig, TaskSpec } from "../../model/task.ts";
import { hostnameBytesMax, isCapability, ulimitNames } from "../../model/validate.ts";
import { readContainerMounts } from "./binds.ts";
import { readHealth, readUlimits } from "./container-spec.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { readHostConfig } from "./host-config.ts";
import type { HostCapabilities } from "./host-resources.ts";
import { readMounts } from "./mount.ts";
import { throwFirstFailure } from "./refusals.ts";
import { readSecurityOptions } from "./security-options.ts";

/** The parsed request, and the warnings for the Docker CLI to display. */
export interface ParsedCreateRequest {
  readonly request: Omit<CreateRequest, "name" | "platform">;
  readonly warnings: readonly string[];
}

/**
 * Parses the body as dockerd does. Throws ShoalError("invalid") with dockerd's message for an
 * invalid value, and ShoalError("not-implemented") for an unsupported option. Only a client
 * that `hasEndpointMac` can follow the advice to replace the container-wide MAC address.
 */
export function readCreateRequest(
  body: unknown,
  capabilities: HostCapabilities,
  hasEndpointMac = true,
): ParsedCreateRequest {
  if (body === null) {
    throw failure("invalid", "config cannot be empty in order to create a container");
  }
  const type = "ContainerConfigWrapper";
  const config = GoJsonReader.root(body, "container create", type);
  const hostConfig =
    config.object("HostConfig") ?? GoJsonReader.root(null, "container create", type);
  const parsed = readHostConfig(config, hostConfig, capabilities);
  const spec = readSpec(config, hostConfig, parsed.host.volumeDriver);
  validateEtcEntries(spec, parsed.host.domainname);
  const logDriver = readLogConfig(hostConfig);
  const warnings = [
    ...parsed.warnings,
    ...readDeprecationWarnings(config, hostConfig, hasEndpointMac),
  ];
  // These fields are obsolete, or for the client itself. dockerd also ignores them.
  config.ignore("PortSpecs", "name", "platform", "authconfig", "abortSignal");
  hostConfig.rejectUnknownFields();
  config.rejectUnknownFields();
  return {
    request: { spec, limits: parsed.limits, logDriver, host: parsed.host },
    warnings,
  };
}

/** Returns warnings for fields that have been superseded by other fields. */
function readDeprecationWarnings(
  config: GoJsonReader,
  hostConfig: GoJsonReader,
  hasEndpointMac: boolean,
): readonly string[] {
  const isVolumeDriverIgnored =
    hostConfig.text("VolumeDriver") !== "" &&
    readMounts(hostConfig).some(({ kind, volume }) => kind === "volume" && !volume?.driver?.name);
  const volumeDriver =
    "WARNING: the container-wide volume-driver configuration is ignored for volumes specified via 'mount'. Use '--mount type=volume,volume-driver=...' instead";
  const macWarning =
    "The container-wide MacAddress field is now deprecated. It should be specified in EndpointsConfig instead.";
  return [
    ...(isVolumeDriverIgnored ? [volumeDriver] : []),
    ...(config.text("MacAddress") === "" || !hasEndpointMac ? [] : [macWarning]),
  ];
}

function readSpec(
  config: GoJsonReader,
  hostConfig: GoJsonReader,
  volumeDriver: string,
): ContainerSpec {
  const { options: _, ...security } = readSecurityOptions(
    hostConfig,
    hostConfig.flag("Privileged"),
  );
  const shell = config.stringOrStrings("Shell") ?? [];
  const stopSeconds = config.numberOrNull("StopTimeout");
  const spec: ContainerSpec = {
    image: config.text("Image"),
    labels: config.textMap("Labels"),
    ...readCommand(config),
    hostname: config.textOrNull("Hostname"),
    env: config.strings("Env"),
    dir: config.textOrNull("WorkingDir"),
    user: config.textOrNull("User"),
    groups: hostConfig.strings("GroupAdd"),
    readOnly: hostConfig.flag("ReadonlyRootfs"),
    stopSignal: config.textOrNull("StopSignal"),
    stopGraceNs: stopSeconds === null ? null : stopSeconds * nsPerSecond,
    hosts: hostConfig.strings("ExtraHosts").map(readExtraHost),
    dns: readDns(hostConfig),
    capabilityAdd: readCapabilities(hostConfig, "CapAdd"),
    capabilityDrop: readCapabilities(hostConfig, "CapDrop"),
    sysctls: hostConfig.textMap("Sysctls"),
    ulimits: readUlimits(hostConfig),
    mounts: readContainerMounts(config, hostConfig, volumeDriver),
    ...security,
    oomScoreAdj: hostConfig.number("OomScoreAdj"),
    init: hostConfig.flagOrNull("Init"),
    isolation: hostConfig.textOrNull("Isolation"),
    tty: config.flag("Tty"),
    openStdin: config.flag("OpenStdin"),
    health: readHealth(config),
    ...(shell.length > 0 && { shell }),
    secrets: [],
    configs: [],
    registryAuth: null,
  };
  validateSpec(spec);
  return spec;
}

/**
 * Reads the entrypoint and command with dockerd's semantics. An entrypoint of `[]` clears the
 * image's entrypoint, and `[""]` also clears the image's command.
 */
function readCommand(
  config: GoJsonReader,
): Pick<ContainerSpec, "command" | "ignoresEntrypoint" | "args"> {
  const entrypoint = config.stringOrStrings("Entrypoint");
  const args = config.stringOrStrings("Cmd") ?? [];
  const clearsBoth = entrypoint?.length === 1 && entrypoint[0] === "";
  if (clearsBoth && args.length === 0) throw failure("invalid", "no command specified");
  if (entrypoint === null) return { command: [], args };
  return clearsBoth || entrypoint.length === 0
    ? { command: [], ignoresEntrypoint: true, args }
    : { command: entrypoint, args };
}

function validateSpec(spec: ContainerSpec): void {
  const { hostname, dir, oomScoreAdj } = spec;
  const badVariable = spec.env.find((variable) => variable === "" || variable.startsWith("="));
  throwFirstFailure([
    [spec.image === "", "container create: no image specified"],
    [
      dir !== null && !dir.startsWith("/"),
      `the working directory '${dir}' is invalid, it needs to be an absolute path`,
    ],
    [badVariable !== undefined, `invalid environment variable: ${badVariable}`],
    [
      hostname !== null && (!/^[\w.-]+$/.test(hostname) || hostname.length > hostnameBytesMax),
      `invalid hostname format: ${hostname}`,
    ],
    [
      oomScoreAdj < -1000 || oomScoreAdj > 1000,
      `Invalid value ${oomScoreAdj}, range for oom score adj is [-1000, 1000]`,
    ],
  ]);
  for (const { name, soft, hard } of spec.ulimits) {
    throwFirstFailure([
      [!ulimitNames.has(name), `invalid ulimit type: ${name}`],
      [
        hard !== -1 && (soft === -1 || soft > hard),
        `ulimit soft limit must be less than or equal to hard limit: ${soft} > ${hard}`,
      ],
    ]);
  }
  if (spec.health !== null) validateHealth(spec.health);
}

function validateHealth(health: HealthConfig): void {
  const durations = {
    Interval: health.intervalNs,
    Timeout: health.timeoutNs,
    StartPeriod: health.startPeriodNs,
    StartInterval: health.startIntervalNs,
  };
  throwFirstFailure([
    ...Object.entries(durations).map(
      ([name, ns]) =>
        [ns !== 0 && ns < nsPerMs, `${name} in Healthcheck cannot be less than 1ms`] as const,
    ),
    [health.retries < 0, "Retries in Healthcheck cannot be negative"],
  ]);
}

/** Converts `NAME:ADDRESS` or `NAME=ADDRESS` to an /etc/hosts line. */
function readExtraHost(text: string): string {
  const [, name = "", address = ""] = /^([^:=]+)[:=](.*)$/s.exec(text) ?? [];
  const unbracketedAddress = address.replace(/^\[(.*)\]$/, "$1");
  throwFirstFailure([
    [name === "" || /\s/.test(name), `bad format for add-host: ${JSON.stringify(text)}`],
    [
      unbracketedAddress !== "host-gateway" && isIP(unbracketedAddress) === 0,
      `invalid IP address in add-host: ${JSON.stringify(address)}`,
    ],
  ]);
  return `${unbracketedAddress} ${name}`;
}

function readDns(hostConfig: GoJsonReader): ContainerSpec["dns"] {
  const dns = {
    nameservers: hostConfig.strings("Dns"),
    search: hostConfig.strings("DnsSearch"),
    options: hostConfig.strings("DnsOptions"),
  };
  const invalid = dns.nameservers.find((server) => isIP(server) === 0);
  throwFirstFailure([[invalid !== undefined, `bad nameserver address: ${invalid}`]]);
  return Object.values(dns).every((list) => list.length === 0) ? null : dns;
}

function readCapabilities(hostConfig: GoJsonReader, name: "CapAdd" | "CapDrop"): readonly string[] {
  const capabilities = hostConfig.strings(name);
  const unknown = capabilities.find((capability) => !isCapability(capability));
  if (unknown === undefined) return capabilities;
  const canonicalName = `CAP_${unknown.toUpperCase().replace(/^CAP_/, "")}`;
  throw failure("invalid", `invalid ${name}: unknown capability: ${JSON.stringify(canonicalName)}`);
}

/**
 * Reads `LogConfig`. The driver is validated later, after the daemon's default options have been
 * merged in.
 */
function readLogConfig(hostConfig: GoJsonReader): TaskSpec["logDriver"] {
  const log = hostConfig.object("LogConfig");
  const name = log?.text("Type") ?? "";
  const options = log?.textMap("Config") ?? {};
  log?.rejectUnknownFields();
  return name === "" && Object.keys(options).length === 0 ? null : { name, options };
}
