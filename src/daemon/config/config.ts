/** shoald's settings as the daemon uses them: read from its command line and its JSON file, checked, with their defaults. */

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import type { ContainerDefaults } from "../../engine/containers/defaults.ts";
import type { ResolvConf } from "../../engine/containers/etc-files.ts";
import { errorMessage, failure, type ShoalError } from "../../lib/errors.ts";
import { parseCidr } from "../../lib/ipv4.ts";
import type { AutoJoinSettings } from "../../membership/auto-join.ts";
import { defaultDataRoot } from "../../model/defaults.ts";
import { parseGenericResources } from "../../model/generic-resources.ts";
import { logDrivers, parseLogOptions } from "../../model/log-options.ts";
import type { Proxies } from "../../model/proxies.ts";
import type { GenericResource } from "../../model/resources.ts";
import type { TaskSpec } from "../../model/task.ts";
import { ulimitNames } from "../../model/validate.ts";
import type { FirewallSettings } from "../../overlay-net/firewall/host-firewall.ts";
import type { AddressPool, BridgeSettings } from "../../overlay-net/node/default-bridge.ts";
import { ownPrograms } from "../program-paths.ts";
import { noticesOf, nvidiaRuntimeOf, warningsOf } from "./dockerd-keys.ts";
import {
  bridgeOptionsOf,
  bridgeSettingsOf,
  dnsSettingsOf,
  firewallSettingsOf,
  hostGatewayIpsOf,
  networkNoticesOf,
} from "./network-settings.ts";
import { proxiesOf } from "./proxy-settings.ts";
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
  /** Sockets that systemd opened. */
  | { readonly kind: "fd" };
export interface Config {
  readonly dataRoot: string;
  readonly execRoot: string;
  readonly hosts: readonly ApiAddress[];
  /** For tcp hosts; null: they are served in the clear, which is allowed on loopback only. */
  readonly tls: TlsFiles | null;
  /** Owns the unix sockets, where this machine has such a group. */
  readonly socketGroup: string;
  /** Below which containers' cgroups are made, from each hierarchy's mount. */
  readonly cgroupParent: string;
  /** Null: the host's name, as it is at any time. */
  readonly nodeName: string | null;
  readonly labels: readonly string[];
  readonly genericResources: readonly GenericResource[];
  readonly logLevel: "debug" | "info" | "warn" | "error";
  /** Of containers that name no log driver. */
  readonly logDriver: NonNullable<TaskSpec["logDriver"]>;
  /** Of containers that say nothing of them. */
  readonly containerDefaults: ContainerDefaults;
  /** URLs with a slash at their end, asked in this order before Docker Hub. */
  readonly registryMirrors: readonly string[];
  /** `host`, `host:port` or CIDR of registries that may have no TLS, or a certificate that nobody knows. */
  readonly insecureRegistries: readonly string[];
  /** From the settings, or else from the environment. */
  readonly proxies: Proxies;
  /** Layers of one image that are pulled at once. */
  readonly maxConcurrentDownloads: number;
  /** Layers of one image that are pushed at once. 0: the default. */
  readonly maxConcurrentUploads: number;
  /** Where this node's own networks get their subnets from; empty: the defaults. */
  readonly defaultAddressPools: readonly AddressPool[];
  readonly bridge: BridgeSettings;
  readonly firewall: FirewallSettings;
  /** Default driver options of new bridge networks. */
  readonly defaultBridgeOptions: Readonly<Record<string, string>>;
  /** Each non-empty field replaces that of the host's resolv.conf for containers. */
  readonly dns: ResolvConf;
  /** Log messages about accepted settings that have no effect. */
  readonly notices: readonly string[];
  /** Warnings for `docker info` about accepted settings under which dockerd would behave differently. */
  readonly warnings: readonly string[];
  /** Where the dashboard is served; null: nowhere. */
  readonly dashboard: ServedAddress | null;
  /** Where Prometheus finds this node's figures; null: nowhere. */
  readonly metrics: ServedAddress | null;
  /** The registry of this node; null: it has none. */
  readonly registry: RegistryConfig | null;
  /** Null: the node joins a swarm only by a command. */
  readonly autoJoin: AutoJoinSettings | null;
  readonly coreBinary: string;
  readonly pidFile: string | null;
  /** How long a stop may take before the process ends anyway. */
  readonly shutdownTimeoutMs: number;
  /** The factor on heartbeats, elections and timeouts between nodes, for slow machines. */
  readonly slowdown: number;
}
export type ServedAddress = { readonly host: string; readonly port: number };
export interface RegistryConfig {
  readonly host: string;
  readonly port: number;
  /** Null: in the clear on loopback, and elsewhere the node's certificate of the swarm. */
  readonly tls: Pick<TlsFiles, "cert" | "key"> | null;
  /** File of users; null: whoever reaches the port may push. */
  readonly passwords: string | null;
  readonly pullThrough: boolean;
}

const defaultConfigFile = "/etc/shoal/daemon.json";
const defaultDownloads = 3;
const defaultShutdownSeconds = 15;
/** Largest `--slowdown`: an election takes up to a minute with it. */
const slowdownMax = 30;

export const usage: string = `Usage:  shoald [OPTIONS]

A node of a Shoal swarm: the Docker Engine API, the container engine, and the swarm's agent and manager.

Options:
${flagHelp()}
`;

/** The version that `shoald --version`, `docker version` and the native core are released under. */
export const version = "0.1.0";

/**
 * Settings from arguments and from the file that they name. Throws ShoalError("invalid") naming the flag or the key;
 * "help" and "version" when only those were asked.
 */
export function parseConfig(args: readonly string[]): Config | "help" | "version" {
  const given = readArguments(args);
  if (given.help) return "help";
  if (given.version) return "version";
  return configOf(withFile(given));
}

/** Returns the settings for `--host-shutdown`, or null without that flag. A wrong setting does not prevent the shutdown. */
export function hostShutdownConfig(args: readonly string[]): Config | null {
  const given = readArguments(args);
  if (!given.hostShutdown || given.help || given.version) return null;
  try {
    return configOf(withFile(given));
  } catch {
    const execRoot = [...given.values].filter(([key]) => key === "exec-root");
    return configOf(mergeSettings(new Map(execRoot), new Map()));
  }
}

/** The command line together with the file, which need not be there unless it was named. */
function withFile({ values, configFile }: Arguments): Settings {
  const path = configFile ?? defaultConfigFile;
  try {
    return mergeSettings(values, readSettingsFile(readFileSync(path)));
  } catch (error) {
    const isAbsent = (error as NodeJS.ErrnoException).code === "ENOENT";
    if (isAbsent && configFile === null) return mergeSettings(values, new Map());
    const why = isAbsent ? "no such file" : errorMessage(error);
    throw failure("invalid", `unable to configure shoald with file ${path}: ${why}`, error);
  }
}

function configOf(settings: Settings): Config {
  const execRoot = resolve(settings.text("exec-root") ?? "/run/shoal");
  const given = settings.list("hosts");
  const hosts = (given.length > 0 ? given : [`unix://${join(execRoot, "shoal.sock")}`]).map(
    parseHost,
  );
  const cgroupParent = settings.text("cgroup-parent") ?? "/shoal";
  if (!/^\/[A-Za-z0-9_./-]+$/.test(cgroupParent) || cgroupParent.split("/").includes("..")) {
    throw invalid("cgroup-parent", cgroupParent, 'an absolute path without ".."');
  }
  const logLevel = settings.switch("debug") ? "debug" : (settings.text("log-level") ?? "info");
  if (!isLevel(logLevel)) throw invalid("log-level", logLevel, "debug, info, warn or error");
  return {
    dataRoot: resolve(settings.text("data-root") ?? defaultDataRoot),
    execRoot,
    hosts,
    tls: tlsOf(settings, hosts),
    socketGroup: settings.text("group") ?? "docker",
    cgroupParent,
    nodeName: settings.text("node-name"),
    labels: labelsOf(settings.list("labels")),
    genericResources: parseGenericResources(settings.list("node-generic-resources")),
    logLevel,
    logDriver: logDriverOf(settings),
    containerDefaults: {
      ulimits: settings.list("default-ulimits").map(parseUlimit),
      init: settings.switch("init") ?? false,
      ipcMode: modeOf(settings, "default-ipc-mode", ["private", "shareable"]),
      cgroupnsMode: modeOf(settings, "default-cgroupns-mode", ["private", "host"]),
      shmBytes: shmBytesOf(settings.text("default-shm-size") ?? "0"),
      noNewPrivileges: settings.switch("no-new-privileges") ?? false,
      hostGatewayIps: hostGatewayIpsOf(settings),
      ...nvidiaRuntimeOf(settings),
    },
    registryMirrors: settings.list("registry-mirrors").map(parseMirror),
    insecureRegistries: settings.list("insecure-registries").map(parseInsecureRegistry),
    proxies: proxiesOf((key) => settings.text(key), process.env),
    maxConcurrentDownloads: settings.count("max-concurrent-downloads") || defaultDownloads,
    maxConcurrentUploads: settings.count("max-concurrent-uploads") ?? 0,
    defaultAddressPools: settings.list("default-address-pools").map(parsePool),
    bridge: bridgeSettingsOf(settings),
    firewall: firewallSettingsOf(settings),
    defaultBridgeOptions: bridgeOptionsOf(settings),
    dns: dnsSettingsOf(settings),
    notices: [...noticesOf(settings), ...networkNoticesOf(settings)],
    warnings: warningsOf(settings),
    dashboard: addressOf("dashboard", settings.text("dashboard")),
    metrics: addressOf("metrics-addr", settings.text("metrics-addr")),
    registry: registryOf(settings),
    autoJoin: autoJoinOf(settings),
    coreBinary: settings.text("core") ?? ownPrograms().core,
    pidFile: settings.text("pidfile"),
    shutdownTimeoutMs: (settings.count("shutdown-timeout") ?? defaultShutdownSeconds) * 1000,
    slowdown: checkedSlowdown(settings.count("slowdown") ?? 1),
  };
}

function autoJoinOf(settings: Settings): AutoJoinSettings | null {
  const managers = settings.list("join");
  const tokenFile = settings.text("join-token-file");
  if (managers.length === 0 && tokenFile === null) return null;
  if (managers.length === 0 || tokenFile === null) {
    throw failure("invalid", "the settings join and join-token-file must be given together");
  }
  for (const address of managers) {
    const [, host, port = "2377"] = /^(\w[\w.-]*)(?::(\d{1,5}))?$/.exec(address) ?? [];
    if (host === undefined || !isPort(port)) throw invalid("join", address, "HOST or HOST:PORT");
  }
  return { managers, tokenFile: resolve(tokenFile) };
}

function checkedSlowdown(factor: number): number {
  if (factor >= 1 && factor <= slowdownMax) return factor;
  throw failure("invalid", `slowdown ${factor}: give a factor from 1 to ${slowdownMax}`);
}

/** Null: the API is in the clear, and then on loopback alone. */
function tlsOf(settings: Settings, hosts: readonly ApiAddress[]): TlsFiles | null {
  const [ca, cert, key] = ["tlscacert", "tlscert", "tlskey"].map((name) => settings.text(name));
  const isOff = settings.switch("tls") === false;
  if (settings.switch("tlsverify") === false && !isOff) {
    throw failure(
      "invalid",
      "tlsverify: false is not supported: clients show a certificate wherever TLS is used",
    );
  }
  if (isOff) {
    if (ca || cert || key || settings.switch("tlsverify")) {
      throw failure("invalid", "tls: false contradicts the other tls settings");
    }
    const open = hosts.find((host) => host.kind === "tcp" && !isLoopback(host.host));
    if (open?.kind === "tcp") {
      throw failure(
        "invalid",
        `tcp://${open.host}:${open.port} without TLS would give root on this machine to everybody who reaches it: use 127.0.0.1, or --tlscacert, --tlscert and --tlskey`,
      );
    }
    return null;
  }
  if (ca && cert && key) return { ca, cert, key };
  if (ca || cert || key || settings.switch("tls") || hosts.some((host) => host.kind === "tcp")) {
    throw failure(
      "invalid",
      "a tcp host needs --tlscacert, --tlscert and --tlskey: the API gives root on this machine; on 127.0.0.1 it is served in the clear with --tls=false",
    );
  }
  return null;
}

function isLoopback(host: string): boolean {
  return host === "localhost" || /^127\./.test(host);
}

function labelsOf(labels: readonly string[]): readonly string[] {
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

/** Checked as a container's own would be, so that a wrong one is known before containers fail. */
function logDriverOf(settings: Settings): Config["logDriver"] {
  const options: Record<string, string> = {};
  for (const option of settings.list("log-opts")) {
    const at = option.indexOf("=");
    if (at < 1) throw invalid("log-opt", option, "NAME=VALUE");
    options[option.slice(0, at)] = option.slice(at + 1);
  }
  const driver = { name: settings.text("log-driver") ?? "json-file", options };
  if (!["none", ...logDrivers].includes(driver.name)) {
    throw invalid(
      "log-driver",
      driver.name,
      `use ${logDrivers.join(", ")} or none, and forward the logs with a log shipper`,
    );
  }
  parseLogOptions(driver);
  return driver;
}

function modeOf(settings: Settings, key: string, modes: readonly string[]): string {
  const mode = settings.text(key) ?? "";
  if (mode === "" || modes.includes(mode)) return mode;
  throw invalid(key, mode, modes.join(" or "));
}

/** Reads a size such as `64M` or `1.5GiB`. All units are powers of 1024, as in dockerd. */
function shmBytesOf(text: string): number {
  const [, amount, unit = ""] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? [];
  const power = ["", "k", "m", "g", "t"].indexOf(unit.toLowerCase());
  const bytes = Math.floor(Number(amount) * 1024 ** power);
  if (Number.isSafeInteger(bytes)) return bytes;
  throw invalid("default-shm-size", text, "use a size such as 64M or 1G");
}

/** Reads `nofile=SOFT:HARD`, or one number for both. */
function parseUlimit(text: string): ContainerDefaults["ulimits"][number] {
  const [, name = "", soft = "", hard = soft] = /^(\w+)=(-?\d+)(?::(-?\d+))?$/.exec(text) ?? [];
  const limit = { name, soft: Number(soft), hard: Number(hard) };
  const isOver = limit.hard !== -1 && (limit.soft === -1 || limit.soft > limit.hard);
  if (!ulimitNames.has(name) || isOver) throw invalid("default-ulimits", text, "NAME=SOFT:HARD");
  return limit;
}

/** In dockerd's words (moby registry/config.go). */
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
  if (parseCidr(text) !== null) return text;
  const [, host, port] = /^([A-Za-z0-9.-]+|\[[0-9A-Fa-f:]+\])(?::(\d{1,5}))?$/.exec(text) ?? [];
  if (host === undefined || host.startsWith("-") || !isPort(port ?? "1")) {
    throw invalid("insecure-registry", text, "HOST, HOST:PORT or a CIDR block, without http://");
  }
  return text;
}

function parsePool(text: string): AddressPool {
  const fields = new Map(
    text.split(",").map((field) => {
      const at = field.indexOf("=");
      return [field.slice(0, at).trim(), field.slice(at + 1).trim()];
    }),
  );
  const base = fields.get("base") ?? "";
  const size = Number(fields.get("size") ?? "");
  const block = parseCidr(base);
  if (fields.size !== 2 || block === null || !Number.isInteger(size)) {
    throw invalid("default-address-pool", text, "base=CIDR,size=BITS");
  }
  if (size < block.block.prefixLength || size > 30) {
    throw invalid("default-address-pool", text, "size is from the base's prefix length to 30");
  }
  return { base, size };
}

function parseHost(text: string): ApiAddress {
  if (text === "fd://") return { kind: "fd" };
  const unix = /^unix:\/\/(\/.+)$/.exec(text)?.[1];
  if (unix !== undefined) return { kind: "unix", path: unix };
  const tcp = /^(?:tcp:\/\/)?([^:/]*):(\d{1,5})$/.exec(text);
  if (tcp === null || !isPort(tcp[2] ?? "")) {
    throw invalid("host", text, "unix:///PATH, tcp://ADDRESS:PORT or fd://");
  }
  return { kind: "tcp", host: tcp[1] || "0.0.0.0", port: Number(tcp[2]) };
}

/** `ADDRESS:PORT`, `[ADDRESS]:PORT`, or `:PORT` for all addresses. */
function addressOf(name: string, text: string | null): ServedAddress | null {
  if (text === null) return null;
  const [, host, port = ""] = /^([^:[\]]*|\[[0-9A-Fa-f:]+\]):(\d{1,5})$/.exec(text) ?? [];
  if (host === undefined || !isPort(port)) throw invalid(name, text, "ADDRESS:PORT");
  return { host: host.replace(/^\[|\]$/g, "") || "0.0.0.0", port: Number(port) };
}

function registryOf(settings: Settings): RegistryConfig | null {
  const where = addressOf("registry", settings.text("registry"));
  const [cert, key, passwords] = ["tlscert", "tlskey", "htpasswd"].map((name) =>
    settings.text(`registry-${name}`),
  );
  const pullThrough = settings.switch("registry-pull-through") ?? false;
  if (where === null) {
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
  return { ...where, tls, passwords: passwords ?? null, pullThrough };
}

function isPort(text: string): boolean {
  return Number(text) >= 1 && Number(text) <= 65_535;
}

function isLevel(text: string): text is Config["logLevel"] {
  return ["debug", "info", "warn", "error"].includes(text);
}

function invalid(name: string, value: string, form: string): ShoalError {
  return failure("invalid", `invalid ${name} "${value}": ${form}`);
}
