/**
 * Builds shoald's configuration from its command line and JSON file, validates it, and applies the
 * defaults.
 */

import { readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { join, resolve } from "node:path";
import type { ContainerDefaults } from "../../engine/containers/defaults.ts";
import type { ResolvConf } from "../../engine/containers/etc-files.ts";
import { findProgramPaths } from "../../io/programs/program-paths.ts";
import { errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import { joinAddress, splitAddress } from "../../lib/host-port.ts";
import { parseCidr } from "../../lib/ipv4.ts";
import { parseCidr6, parseIpv6 } from "../../lib/ipv6.ts";
import type { AutoJoinSettings } from "../../membership/auto-join.ts";
import { defaultClusterPort, defaultDataRoot } from "../../model/defaults.ts";
import { parseGenericResources } from "../../model/generic-resources.ts";
import { logDrivers, parseLogOptions } from "../../model/log-options.ts";
import type { Proxies } from "../../model/proxies.ts";
import type { GenericResource } from "../../model/resources.ts";
import type { TaskSpec } from "../../model/task.ts";
import { ulimitNames } from "../../model/validate.ts";
import type { FirewallSettings } from "../../overlay-net/firewall/host-firewall.ts";
import type { AddressPool } from "../../overlay-net/node/default-bridge.ts";
import type { BridgeSettings } from "../../overlay-net/plan/bridge-settings.ts";
import { collectNotices, collectWarnings } from "./dockerd-keys.ts";
import {
  collectNetworkNotices,
  readBridgeOptions,
  readBridgeSettings,
  readDnsSettings,
  readFirewallSettings,
  readHostGatewayIps,
} from "./network-settings.ts";
import { readProxies } from "./proxy-settings.ts";
import { readRuntimeSettings } from "./runtime-settings.ts";
import {
  type Arguments,
  flagHelp,
  mergeSettings,
  readArguments,
  readSettingsFile,
  type Settings,
} from "./settings.ts";

export interface TlsFiles {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}
export type ApiAddress =
  | { readonly kind: "unix"; readonly path: string }
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  /** The sockets that systemd passes to the daemon. */
  | { readonly kind: "fd" };
export interface Config {
  readonly dataRoot: string;
  readonly execRoot: string;
  readonly hosts: readonly ApiAddress[];
  /**
   * The TLS files for TCP hosts. If null, they use plain HTTP, which is allowed only on loopback.
   */
  readonly tls: TlsFiles | null;
  /** The group that owns the Unix sockets, if it exists on the host. */
  readonly socketGroup: string;
  /** The parent of all container cgroups, relative to the mount point of each hierarchy. */
  readonly cgroupParent: string;
  /** If null, the current hostname is used. */
  readonly nodeName: string | null;
  readonly labels: readonly string[];
  readonly genericResources: readonly GenericResource[];
  readonly logLevel: "debug" | "info" | "warn" | "error";
  /** The default log driver for containers. */
  readonly logDriver: NonNullable<TaskSpec["logDriver"]>;
  /** The defaults for settings that a container does not specify. */
  readonly containerDefaults: ContainerDefaults;
  readonly selinuxEnabled: boolean;
  /** The value of `userns-remap`: `USER`, `USER:GROUP` or `default`. Null if the setting is off. */
  readonly usernsRemap: string | null;
  /** Mirror URLs with a trailing slash. They are tried in order before Docker Hub. */
  readonly registryMirrors: readonly string[];
  /**
   * Registries that may use plain HTTP or an untrusted certificate, as `host`, `host:port` or a
   * CIDR block.
   */
  readonly insecureRegistries: readonly string[];
  /** The proxies from the settings, with the environment as a fallback. */
  readonly proxies: Proxies;
  /** The number of layers of one image that are pulled concurrently. */
  readonly maxConcurrentDownloads: number;
  /** The number of layers of one image that are pushed concurrently. 0 selects the default. */
  readonly maxConcurrentUploads: number;
  readonly collectsGarbage: boolean;
  readonly reboot: { readonly command: string | null; readonly requiredFile: string | null };
  /**
   * The pools from which local networks get their subnets. If empty, the default pools are used.
   */
  readonly defaultAddressPools: readonly AddressPool[];
  readonly bridge: BridgeSettings;
  readonly firewall: FirewallSettings;
  /** Null means the default, with which the host's firewall decides. */
  readonly userlandProxy: boolean | null;
  /** The default driver options of new bridge networks. */
  readonly defaultBridgeOptions: Readonly<Record<string, string>>;
  /** DNS settings for containers. Each non-empty field overrides the host's resolv.conf. */
  readonly dns: ResolvConf;
  /** Log messages about accepted settings that have no effect. */
  readonly notices: readonly string[];
  /** Warnings for `docker info` about accepted settings under which dockerd would behave differently. */
  readonly warnings: readonly string[];
  /** The listen address of the dashboard, or null if it is disabled. */
  readonly dashboard: ListenAddress | null;
  /** The address of the listener for users, or null for the default. */
  readonly userAddress: ListenAddress | null;
  /** The listen address for Prometheus metrics, or null if they are disabled. */
  readonly metrics: ListenAddress | null;
  /** The settings of the built-in registry, or null if it is disabled. */
  readonly registry: RegistryConfig | null;
  /** The settings for joining a swarm at startup. If null, the node joins only on command. */
  readonly autoJoin: AutoJoinSettings | null;
  readonly coreBinary: string;
  readonly pidFile: string | null;
  /** How long a graceful shutdown may take before the process exits anyway. */
  readonly shutdownTimeoutMs: number;
  /**
   * A multiplier for heartbeat intervals and for election and request timeouts between nodes, for
   * slow hosts.
   */
  readonly slowdown: number;
  /** The memory that is kept for the host. Null means the default. */
  readonly reservedMemoryBytes: number | null;
}
export type ListenAddress = { readonly host: string; readonly port: number };
export interface RegistryConfig {
  readonly host: string;
  readonly port: number;
  /**
   * If null, the registry uses plain HTTP on loopback and the node's swarm certificate on other
   * addresses.
   */
  readonly tls: Pick<TlsFiles, "cert" | "key"> | null;
  /** The path of the htpasswd file. If null, anyone who can reach the port may push. */
  readonly passwords: string | null;
  readonly pullThrough: boolean;
}

const defaultConfigFile = "/etc/shoal/daemon.json";
const defaultDownloads = 3;
const defaultShutdownSeconds = 15;
/** The maximum `--slowdown`, at which an election takes up to a minute. */
const slowdownMax = 30;

export const usage: string = `Usage:  shoald [OPTIONS]

A node of a Shoal swarm: the Docker Engine API, the container engine, and the swarm's agent and manager.

Options:
${flagHelp()}
`;

/**
 * Parses the arguments and the configuration file. Returns "help" or "version" if that flag was
 * passed. Throws ShoalError("invalid") with the name of an invalid flag or key.
 */
export function parseConfig(args: readonly string[]): Config | "help" | "version" {
  const parsedArgs = readArguments(args);
  if (parsedArgs.help) return "help";
  if (parsedArgs.version) return "version";
  return buildConfig(mergeWithConfigFile(parsedArgs));
}

/**
 * Returns the settings for `--host-shutdown` or `--remove-http-proxy`, or null without that flag. An
 * invalid setting prevents neither.
 */
export function cleanupConfig(
  args: readonly string[],
  flag: "hostShutdown" | "removesHttpProxy",
): Config | null {
  const parsedArgs = readArguments(args);
  if (!parsedArgs[flag] || parsedArgs.help || parsedArgs.version) return null;
  try {
    return buildConfig(mergeWithConfigFile(parsedArgs));
  } catch {
    const execRoot = [...parsedArgs.values].filter(([key]) => key === "exec-root");
    return buildConfig(mergeSettings(new Map(execRoot), new Map()));
  }
}

/**
 * Merges the command line with the configuration file. The file must exist only if it was specified
 * explicitly.
 */
function mergeWithConfigFile({ values, configFile }: Arguments): Settings {
  const path = configFile ?? defaultConfigFile;
  try {
    return mergeSettings(values, readSettingsFile(readFileSync(path)));
  } catch (error) {
    const isAbsent = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isAbsent && configFile === null) return mergeSettings(values, new Map());
    const reason = isAbsent ? "no such file" : errorMessage(error);
    throw failure("invalid", `unable to configure shoald with file ${path}: ${reason}`, error);
  }
}

function buildConfig(settings: Settings): Config {
  const execRoot = resolve(settings.text("exec-root") ?? "/run/shoal");
  const configuredHosts = settings.list("hosts");
  const hosts = (
    configuredHosts.length > 0 ? configuredHosts : [`unix://${join(execRoot, "shoal.sock")}`]
  ).map((host) => parseHost(host, settings.switch("tls") === false ? 2375 : 2376));
  const cgroupParent = settings.text("cgroup-parent") ?? "/shoal";
  if (!/^\/[A-Za-z0-9_./-]+$/.test(cgroupParent) || cgroupParent.split("/").includes("..")) {
    throw invalid("cgroup-parent", cgroupParent, 'an absolute path without ".."');
  }
  const logLevel = settings.switch("debug") ? "debug" : (settings.text("log-level") ?? "info");
  if (!isLevel(logLevel)) throw invalid("log-level", logLevel, "debug, info, warn or error");
  const runtimeSettings = readRuntimeSettings(settings);
  return {
    dataRoot: resolve(settings.text("data-root") ?? defaultDataRoot),
    execRoot,
    hosts,
    tls: readTlsFiles(settings, hosts),
    socketGroup: settings.text("group") ?? "docker",
    cgroupParent,
    nodeName: settings.text("node-name"),
    labels: validateLabels(settings.list("labels")),
    genericResources: parseGenericResources(settings.list("node-generic-resources")),
    logLevel,
    logDriver: readLogDriver(settings),
    containerDefaults: {
      ulimits: settings.list("default-ulimits").map(parseUlimit),
      init: settings.switch("init") ?? false,
      ipcMode: readMode(settings, "default-ipc-mode", ["private", "shareable"]),
      cgroupnsMode: readMode(settings, "default-cgroupns-mode", ["private", "host"]),
      shmBytes: readSize(settings, "default-shm-size") ?? 0,
      noNewPrivileges: settings.switch("no-new-privileges") ?? false,
      hostGatewayIps: readHostGatewayIps(settings),
      ...runtimeSettings.defaults,
    },
    selinuxEnabled: settings.switch("selinux-enabled") ?? false,
    usernsRemap: settings.text("userns-remap"),
    registryMirrors: settings.list("registry-mirrors").map(parseMirror),
    insecureRegistries: settings.list("insecure-registries").map(parseInsecureRegistry),
    proxies: readProxies((key) => settings.text(key), process.env),
    maxConcurrentDownloads: settings.count("max-concurrent-downloads") || defaultDownloads,
    collectsGarbage: settings.switch("garbage-collection") ?? true,
    reboot: {
      command: settings.text("reboot-command") || null,
      requiredFile: settings.text("reboot-required-file") || null,
    },
    maxConcurrentUploads: settings.count("max-concurrent-uploads") ?? 0,
    defaultAddressPools: settings.list("default-address-pools").map(parsePool),
    bridge: readBridgeSettings(settings),
    firewall: readFirewallSettings(settings),
    userlandProxy: settings.switch("userland-proxy") ?? null,
    defaultBridgeOptions: readBridgeOptions(settings),
    dns: readDnsSettings(settings),
    notices: [...collectNotices(settings), ...collectNetworkNotices(settings)],
    warnings: [...collectWarnings(settings), ...runtimeSettings.warnings],
    dashboard: parseListenAddress("dashboard", settings.text("dashboard")),
    userAddress: parseListenAddress("user-addr", settings.text("user-addr")),
    metrics: parseListenAddress("metrics-addr", settings.text("metrics-addr")),
    registry: readRegistryConfig(settings),
    autoJoin: readAutoJoin(settings),
    coreBinary: settings.text("core") ?? findProgramPaths().core,
    pidFile: settings.text("pidfile"),
    shutdownTimeoutMs: (settings.count("shutdown-timeout") ?? defaultShutdownSeconds) * 1000,
    slowdown: validateSlowdown(settings.count("slowdown") ?? 1),
    reservedMemoryBytes: readSize(settings, "system-reserved-memory"),
  };
}

function readAutoJoin(settings: Settings): AutoJoinSettings | null {
  const managers = settings.list("join");
  const tokenFile = settings.text("join-token-file");
  if (managers.length === 0 && tokenFile === null) return null;
  if (managers.length === 0 || tokenFile === null) {
    throw failure("invalid", "the settings join and join-token-file must be given together");
  }
  for (const address of managers) {
    if (!/^[\w:][\w.:-]*$/.test(splitAddress(address, defaultClusterPort)?.host ?? "")) {
      throw invalid("join", address, "HOST or HOST:PORT");
    }
  }
  return { managers, tokenFile: resolve(tokenFile) };
}

function validateSlowdown(factor: number): number {
  if (factor >= 1 && factor <= slowdownMax) return factor;
  throw failure("invalid", `slowdown ${factor}: use a factor from 1 to ${slowdownMax}`);
}

/**
 * Returns the TLS files for the API, or null if it uses no TLS. Plain TCP is allowed only on
 * loopback.
 */
function readTlsFiles(settings: Settings, hosts: readonly ApiAddress[]): TlsFiles | null {
  const [ca, cert, key] = ["tlscacert", "tlscert", "tlskey"].map((name) => settings.text(name));
  const isOff = settings.switch("tls") === false;
  if (settings.switch("tlsverify") === false && !isOff) {
    throw failure(
      "invalid",
      "tlsverify: false is not supported: client certificates are always required with TLS",
    );
  }
  if (isOff) {
    if (ca || cert || key || settings.switch("tlsverify")) {
      throw failure("invalid", "tls: false contradicts the other tls settings");
    }
    const exposedHost = hosts.find((host) => host.kind === "tcp" && !isLoopback(host.host));
    if (exposedHost?.kind === "tcp") {
      throw failure(
        "invalid",
        `tcp://${joinAddress(exposedHost.host, exposedHost.port)} without TLS would give root access on this host to anyone who can reach it: use 127.0.0.1, or --tlscacert, --tlscert and --tlskey`,
      );
    }
    return null;
  }
  if (ca && cert && key) return { ca, cert, key };
  if (ca || cert || key || settings.switch("tls") || hosts.some((host) => host.kind === "tcp")) {
    throw failure(
      "invalid",
      "a tcp host needs --tlscacert, --tlscert and --tlskey: the API grants root access to this host; to serve it without TLS, use 127.0.0.1 and --tls=false",
    );
  }
  return null;
}

function isLoopback(host: string): boolean {
  return host === "localhost" || /^127\./.test(host) || parseIpv6(host) === 1n;
}

function validateLabels(labels: readonly string[]): readonly string[] {
  const values = new Map<string, string>();
  for (const label of labels) {
    const [, name, value] = /^([^=\s]+)=(.*)$/s.exec(label) ?? [];
    if (name === undefined || value === undefined) throw invalid("label", label, "KEY=VALUE");
    const other = values.get(name);
    if (other !== undefined && other !== value) {
      throw failure("invalid", `conflict labels for ${name}=${value} and ${name}=${other}`);
    }
    values.set(name, value);
  }
  return labels;
}

/**
 * Reads the default log driver and validates it now, so that a mistake does not make containers
 * fail later.
 */
function readLogDriver(settings: Settings): Config["logDriver"] {
  const options: Record<string, string> = {};
  for (const option of settings.list("log-opts")) {
    const separatorIndex = option.indexOf("=");
    if (separatorIndex < 1) throw invalid("log-opt", option, "NAME=VALUE");
    options[option.slice(0, separatorIndex)] = option.slice(separatorIndex + 1);
  }
  const driver = { name: settings.text("log-driver") ?? "json-file", options };
  if (!["none", ...logDrivers].includes(driver.name)) {
    throw invalid("log-driver", driver.name, `use ${logDrivers.join(", ")} or none`);
  }
  parseLogOptions(driver);
  return driver;
}

function readMode(settings: Settings, key: string, modes: readonly string[]): string {
  const mode = settings.text(key) ?? "";
  if (mode === "" || modes.includes(mode)) return mode;
  throw invalid(key, mode, modes.join(" or "));
}

/** Parses a size such as `64M` or `1.5GiB`. All units are powers of 1024, as in dockerd. */
function readSize(settings: Settings, key: string): number | null {
  const text = settings.text(key);
  if (text === null) return null;
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? [];
  const power = ["", "k", "m", "g", "t"].indexOf(unit.toLowerCase());
  const bytes = Math.floor(Number(amount) * 1024 ** power);
  if (Number.isSafeInteger(bytes)) return bytes;
  throw invalid(key, text, "use a size such as 64M or 1G");
}

/** Parses `nofile=SOFT:HARD`. A single number sets both limits. */
function parseUlimit(text: string): ContainerDefaults["ulimits"][number] {
  const [, name = "", soft = "", hard = soft] = /^(\w+)=(-?\d+)(?::(-?\d+))?$/.exec(text) ?? [];
  const limit = { name, soft: Number(soft), hard: Number(hard) };
  const softExceedsHard = limit.hard !== -1 && (limit.soft === -1 || limit.soft > limit.hard);
  if (!ulimitNames.has(name) || softExceedsHard)
    throw invalid("default-ulimits", text, "NAME=SOFT:HARD");
  return limit;
}

/** Validates a mirror URL with dockerd's error messages. See registry/config.go in moby. */
function parseMirror(text: string): string {
  const schemes = "must use either 'https://' or 'http://'";
  if (!/^[^/]+:\/\//.test(text)) {
    throw failure("invalid", `invalid mirror: no scheme specified for "${text}": ${schemes}`);
  }
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url === null) throw failure("invalid", `invalid mirror: "${text}" is not a valid URI`);
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw failure(
      "invalid",
      `invalid mirror: unsupported scheme "${url.protocol.slice(0, -1)}" in "${text}": ${schemes}`,
    );
  }
  if (url.username !== "" || url.password !== "") {
    throw failure("invalid", `invalid mirror: username/password not allowed in URI of ${url.host}`);
  }
  if (url.search !== "" || url.hash !== "") {
    throw failure("invalid", `invalid mirror: query or fragment at end of the URI "${text}"`);
  }
  return url.href.endsWith("/") ? url.href : `${url.href}/`;
}

function parseInsecureRegistry(text: string): string {
  if ((parseCidr(text) ?? parseCidr6(text)) !== null) return text;
  const [, host, port] = /^([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(?::(\d{1,5}))?$/.exec(text) ?? [];
  if (host === undefined || host.startsWith("-") || !isPort(port ?? "1")) {
    throw invalid("insecure-registry", text, "HOST, HOST:PORT or a CIDR block, without http://");
  }
  return text;
}

function parsePool(text: string): AddressPool {
  const fields = new Map(
    text.split(",").map((field) => {
      const separatorIndex = field.indexOf("=");
      return [field.slice(0, separatorIndex).trim(), field.slice(separatorIndex + 1).trim()];
    }),
  );
  const base = fields.get("base") ?? "";
  const size = Number(fields.get("size") ?? "");
  const block = parseCidr(base) ?? parseCidr6(base);
  if (fields.size !== 2 || block === null || !Number.isInteger(size)) {
    throw invalid("default-address-pool", text, "base=CIDR,size=BITS");
  }
  const sizeMax = base.includes(":") ? 126 : 30;
  if (size < block.block.prefixLength || size > sizeMax) {
    throw invalid(
      "default-address-pool",
      text,
      `size must be between the base's prefix length and ${sizeMax}`,
    );
  }
  return { base, size };
}

function parseHost(text: string, defaultPort: number): ApiAddress {
  if (text === "fd://") return { kind: "fd" };
  const unix = /^unix:\/\/(\/.+)$/.exec(text)?.[1];
  if (unix !== undefined) return { kind: "unix", path: unix };
  const [, ipv6, name, port = String(defaultPort)] =
    /^(?:tcp:\/\/|(?=.*:\d+$))(?:\[([^\]]+)\]|([^:/[\]]*))(?::(\d{1,5}))?$/.exec(text) ?? [];
  const host = ipv6 ?? name;
  if (host === undefined || !isPort(port) || (ipv6 !== undefined && !isIPv6(ipv6))) {
    throw invalid("host", text, "unix:///PATH, tcp://ADDRESS:PORT or fd://");
  }
  return { kind: "tcp", host: host || "0.0.0.0", port: Number(port) };
}

/** Parses `ADDRESS:PORT`, `[ADDRESS]:PORT`, or `:PORT` for all addresses. */
function parseListenAddress(name: string, text: string | null): ListenAddress | null {
  if (text === null) return null;
  const address = splitAddress(text);
  if (address === null) throw invalid(name, text, "ADDRESS:PORT");
  return { host: address.host || "0.0.0.0", port: address.port };
}

function readRegistryConfig(settings: Settings): RegistryConfig | null {
  const address = parseListenAddress("registry", settings.text("registry"));
  const [cert, key, passwords] = ["tlscert", "tlskey", "htpasswd"].map((name) =>
    settings.text(`registry-${name}`),
  );
  const pullThrough = settings.switch("registry-pull-through") ?? false;
  if (address === null) {
    if (!cert && !key && !passwords && !pullThrough) return null;
    throw failure("invalid", "the registry- settings need --registry ADDRESS:PORT");
  }
  if (Boolean(cert) !== Boolean(key)) {
    throw failure(
      "invalid",
      "the registry needs --registry-tlscert and --registry-tlskey together",
    );
  }
  const tls = cert && key ? { cert, key } : null;
  return { ...address, tls, passwords: passwords ?? null, pullThrough };
}

function isPort(text: string): boolean {
  return Number(text) >= 1 && Number(text) <= 65_535;
}

function isLevel(text: string): text is Config["logLevel"] {
  return ["debug", "info", "warn", "error"].includes(text);
}

function invalid(name: string, value: string, expected: string): ShoalError {
  return failure("invalid", `invalid ${name} "${value}": ${expected}`);
}
