/**
 * Defines the daemon's settings and reads them from the command line and the JSON file, using
 * dockerd's flag and key names.
 */
import { parseArgs } from "node:util";
import { failure, type ShoalError } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { dockerdKeys, rejectUnsupportedSettings } from "./dockerd-keys.ts";
import { parseJsonText } from "./json-text.ts";
import { withFlatProxies } from "./proxy-settings.ts";

type Kind = "text" | "list" | "switch" | "count" | "map" | "tree" | "size" | "pools" | "ulimits";
interface Setting {
  /** The key in the configuration file. */
  readonly key: string;
  /** The flag name. It differs from the key for lists, whose flag is repeated for each item. */
  readonly flag: string;
  readonly short?: string;
  readonly kind: Kind;
  /** If absent, `shoald --help` does not list the flag. */
  readonly help?: string;
}

const settings: readonly Setting[] = [
  ...dockerdKeys,
  text("bip", "Gateway address and prefix length of the default bridge network"),
  text("bip6", "IPv6 gateway address and prefix length of the default bridge network"),
  { ...text("bridge", 'Existing bridge for the default bridge network, or "none"'), short: "b" },
  text("cgroup-parent", 'Parent cgroup of containers (default "/shoal")'),
  text(
    "core",
    "Path to the native core (default: the checkout's native/target/release/shoal-core)",
  ),
  text(
    "user-addr",
    "Accept users at ADDRESS:PORT (default: the swarm's listen address, port 2378)",
  ),
  text("dashboard", "Serve the dashboard at ADDRESS:PORT (default: off)"),
  text("data-root", 'Root directory of persistent state (default "/var/lib/shoal")'),
  { ...text("debug", "Enable debug logging"), short: "D", kind: "switch" },
  {
    key: "default-address-pools",
    flag: "default-address-pool",
    kind: "pools",
    help: "Address pool for node-local networks: base=CIDR,size=BITS",
  },
  text(
    "default-cgroupns-mode",
    "Default cgroup namespace of standalone containers: private or host",
  ),
  text("default-gateway", "IPv4 router for containers on the default bridge network"),
  text("default-gateway-v6", "IPv6 router for containers on the default bridge network"),
  text("default-runtime", "Default OCI runtime for containers (default: the built-in runtime)"),
  {
    key: "runtimes",
    flag: "add-runtime",
    kind: "tree",
    help: "Register an additional OCI compatible runtime: NAME=PATH",
  },
  text("default-ipc-mode", "Default IPC mode of standalone containers: private or shareable"),
  {
    key: "default-network-opts",
    flag: "default-network-opt",
    kind: "tree",
    help: "Default driver option of new bridge networks: bridge=OPTION=VALUE",
  },
  {
    ...text("default-shm-size", "Default size of /dev/shm in containers (default 64M)"),
    kind: "size",
  },
  {
    key: "default-ulimits",
    flag: "default-ulimit",
    kind: "ulimits",
    help: "Default ulimit for containers: nofile=SOFT:HARD",
  },
  list("dns", "dns", "DNS server for containers (default: the host's)"),
  list("dns-opts", "dns-opt", "Resolver option for containers (default: the host's)"),
  list("dns-search", "dns-search", "DNS search domain for containers (default: the host's)"),
  text("exec-root", 'Root directory for run-time files (default "/run/shoal")'),
  text("fixed-cidr", "IPv4 range for containers on the default bridge network"),
  text("fixed-cidr-v6", "IPv6 subnet of the default bridge network"),
  toggle(
    "garbage-collection",
    "Remove unneeded task images, build cache and old task logs (default true)",
  ),
  { ...text("group", 'Group that owns the Unix socket (default "docker")'), short: "G" },
  {
    ...list(
      "hosts",
      "host",
      "API listen address: unix://PATH, tcp://ADDRESS:PORT, or fd:// for systemd sockets (default unix:///run/shoal/shoal.sock)",
    ),
    short: "H",
  },
  list(
    "host-gateway-ips",
    "host-gateway-ip",
    "Address that host-gateway in --add-host resolves to",
  ),
  // The older key for a single address. Its flag belongs to the list above.
  { key: "host-gateway-ip", flag: "host-gateway-ip", kind: "text" },
  text("http-proxy", "Proxy for outgoing HTTP requests (default: $HTTP_PROXY)"),
  text("https-proxy", "Proxy for outgoing HTTPS requests (default: $HTTPS_PROXY)"),
  {
    ...text("icc", "Let containers on the default bridge network reach each other (default true)"),
    kind: "switch",
  },
  { ...text("init", "Run an init process in containers by default"), kind: "switch" },
  list(
    "insecure-registries",
    "insecure-registry",
    "Registry to use without TLS verification: HOST, HOST:PORT or CIDR",
  ),
  list("join", "join", "Join the swarm of the manager at HOST[:PORT]; needs --join-token-file"),
  text("join-token-file", "File with the join token; it is removed after the join"),
  text("ip", "Host address for ports published from the default bridge network (default 0.0.0.0)"),
  toggle("ip-forward", "Enable IP forwarding on the host (default true)"),
  toggle("ip-forward-no-drop", "Do not set the FORWARD policy to DROP when enabling IP forwarding"),
  toggle("ip6tables", "Add rules for containers to the host's ip6tables (default true)"),
  toggle(
    "iptables",
    "Add rules for containers to the host's iptables and firewalld (default true)",
  ),
  { ...text("ipv6", "Enable IPv6 on the default bridge network"), kind: "switch" },
  list("labels", "label", "Set key=value labels on this engine"),
  text("log-driver", 'Default log driver for containers (default "json-file")'),
  { ...text("log-level", 'debug, info, warn or error (default "info")'), short: "l" },
  { key: "log-opts", flag: "log-opt", kind: "map", help: "Options for the default log driver" },
  {
    ...text("max-concurrent-downloads", "Maximum concurrent layer downloads (default 3)"),
    kind: "count",
  },
  {
    ...text("max-concurrent-uploads", "Maximum concurrent layer uploads (default 5)"),
    kind: "count",
  },
  text("metrics-addr", "Serve Prometheus metrics at ADDRESS:PORT (default: off)"),
  { ...text("mtu", "MTU of the default bridge network (default 1500)"), kind: "count" },
  {
    ...text("no-new-privileges", "Set no-new-privileges on new containers by default"),
    kind: "switch",
  },
  text("no-proxy", "Comma-separated hosts that bypass the proxy (default: $NO_PROXY)"),
  list(
    "node-generic-resources",
    "node-generic-resource",
    "Resource that tasks may reserve: gpu=4, or gpu=NAME for each named instance",
  ),
  text("node-name", "Name of this node (default: the hostname)"),
  { ...text("pidfile", "Path of the daemon's PID file"), short: "p" },
  text("reboot-command", 'Shell command that reboots this host (default "systemctl reboot")'),
  text(
    "reboot-required-file",
    'File that exists while a reboot is required (default "/run/reboot-required")',
  ),
  text("registry", "Serve an image registry at ADDRESS:PORT (default: off)"),
  text("registry-htpasswd", "Registry users, created with htpasswd -B (default: anyone may push)"),
  {
    ...text("registry-pull-through", "Fetch images that are not in the registry from Docker Hub"),
    kind: "switch",
  },
  text(
    "registry-tlscert",
    "Path to the registry's TLS certificate (default: the node's swarm certificate)",
  ),
  text("registry-tlskey", "Path to the registry's TLS key"),
  list("registry-mirrors", "registry-mirror", "Registry mirror to try before Docker Hub"),
  toggle("selinux-enabled", "Give containers SELinux labels"),
  {
    ...text("shutdown-timeout", "Seconds to wait for a graceful shutdown (default 15)"),
    kind: "count",
  },
  {
    ...text("slowdown", "Minimum multiplier for heartbeats and timeouts between nodes (default 1)"),
    kind: "count",
  },
  {
    ...text(
      "system-reserved-memory",
      "Memory that containers cannot use (default 5%, at least 256M)",
    ),
    kind: "size",
  },
  { ...text("tls", "Use TLS on TCP hosts (default true)"), kind: "switch" },
  text("tlscacert", "Trust client certificates signed by this CA"),
  text("tlscert", "Path to the TLS certificate"),
  text("tlskey", "Path to the TLS key"),
  {
    ...text("tlsverify", "Verify client certificates (always enabled with TLS)"),
    kind: "switch",
  },
  toggle("userland-proxy", "Serve published TCP ports over IPv6 through a proxy (default true)"),
  text("userns-remap", 'Run containers with the subordinate IDs of USER[:GROUP], or "default"'),
];

function text(key: string, help: string): Setting {
  return { key, flag: key, kind: "text", help };
}
function toggle(key: string, help: string): Setting {
  return { key, flag: key, kind: "switch", help };
}
function list(key: string, flag: string, help: string): Setting {
  return { key, flag, kind: "list", help };
}

/** Every key that the configuration file may have, except `proxies`. */
export const settingKeys: readonly string[] = settings.map(({ key }) => key);

type Value = string | number | boolean | readonly string[];

/** The settings that were specified, keyed by their configuration file key. */
export class Settings {
  readonly #values: ReadonlyMap<string, Value>;
  constructor(values: ReadonlyMap<string, Value>) {
    this.#values = values;
  }
  has(key: string): boolean {
    return this.#values.has(key);
  }
  /** Returns the value as text, or the items of a list. */
  items(key: string): readonly string[] {
    const value = this.#values.get(key) ?? [];
    return typeof value === "object" ? value : [String(value)];
  }
  text(key: string): string | null {
    const value = this.#values.get(key);
    return typeof value === "string" && value !== "" ? value : null;
  }
  switch(key: string): boolean | null {
    const value = this.#values.get(key);
    return typeof value === "boolean" ? value : null;
  }
  count(key: string): number | null {
    const value = this.#values.get(key);
    return typeof value === "number" ? value : null;
  }
  /**
   * Returns the items of a list. Map entries have the form `key=value`, and address pools
   * `base=CIDR,size=BITS`.
   */
  list(key: string): readonly string[] {
    const value = this.#values.get(key);
    return typeof value === "object" ? value : [];
  }
}

export interface Arguments {
  readonly values: ReadonlyMap<string, Value>;
  readonly configFile: string | null;
  readonly help: boolean;
  readonly hostShutdown: boolean;
  readonly removesHttpProxy: boolean;
  readonly version: boolean;
}

/** Parses the command line. Throws ShoalError("invalid") with the name of an invalid flag. */
export function readArguments(args: readonly string[]): Arguments {
  const commandOptions = {
    "config-file": { type: "string" },
    help: { type: "boolean" },
    "host-shutdown": { type: "boolean" },
    "remove-http-proxy": { type: "boolean" },
    version: { type: "boolean", short: "v" },
  } as const;
  const { tokens } = parseArgs({
    // `-D=false` would be read as a group of short flags.
    args: args.map((arg) => arg.replace(/^-D=/, "--debug=")),
    strict: false,
    tokens: true,
    options: {
      ...commandOptions,
      ...Object.fromEntries(
        settings.map(({ flag, kind, short }) => [
          flag,
          {
            type: kind === "switch" ? ("boolean" as const) : ("string" as const),
            ...(short && { short }),
          },
        ]),
      ),
    },
  });
  const values = new Map<string, Value>();
  let configFile: string | null = null;
  const enabledOptions = new Set<string>();
  for (const parsed of tokens) {
    if (parsed.kind === "option-terminator") continue;
    if (parsed.kind === "positional") {
      throw usageError(`shoald takes no arguments: "${parsed.value}"`);
    }
    // In `-H=ADDRESS`, parseArgs treats the equals sign as part of the value.
    const isShortInline = parsed.inlineValue === true && !parsed.rawName.startsWith("--");
    const token = isShortInline ? { ...parsed, value: parsed.value.replace(/^=/, "") } : parsed;
    const setting = settings.find(({ flag }) => flag === token.name);
    if (setting === undefined && !(token.name in commandOptions)) {
      throw usageError(`unknown flag: ${token.rawName}`);
    }
    if (setting?.kind === "switch") {
      values.set(setting.key, parseBooleanFlag(token.rawName, token.value ?? "true"));
    } else if (setting === undefined && token.name !== "config-file") {
      if (parseBooleanFlag(token.rawName, token.value ?? "true")) enabledOptions.add(token.name);
    } else if (token.value === undefined) {
      throw usageError(`flag needs an argument: ${token.rawName}`);
    } else if (setting === undefined) {
      configFile = token.value;
    } else if (setting.kind === "text" || setting.kind === "size") {
      values.set(setting.key, token.value);
    } else if (setting.kind === "count") {
      if (!/^\d{1,9}$/.test(token.value)) {
        throw usageError(`invalid argument "${token.value}" for ${token.rawName}: not a number`);
      }
      values.set(setting.key, Number(token.value));
    } else {
      const previous = values.get(setting.key);
      values.set(setting.key, [...(typeof previous === "object" ? previous : []), token.value]);
    }
  }
  rejectUnsupportedSettings(values, "flags");
  return {
    values,
    configFile,
    help: enabledOptions.has("help"),
    hostShutdown: enabledOptions.has("host-shutdown"),
    removesHttpProxy: enabledOptions.has("remove-http-proxy"),
    version: enabledOptions.has("version"),
  };
}

/**
 * Parses the configuration file. Throws ShoalError("invalid") with the line, key or type that is
 * invalid.
 */
export function readSettingsFile(bytes: Uint8Array): ReadonlyMap<string, Value> {
  const values = new Map<string, Value>();
  const file = parseJsonText(bytes);
  if (file === undefined) return values;
  if (!isObject(file)) throw failure("invalid", 'it must contain an object: {"KEY": VALUE}');
  const content = withFlatProxies(file);
  const entries = Object.entries(content);
  const unknown = entries.filter(([key]) => !settings.some((setting) => setting.key === key));
  if (unknown.length > 0) {
    throw failure(
      "invalid",
      `the following directives don't match any configuration option: ${unknown.map(([key]) => key).join(", ")}`,
    );
  }
  for (const { key, kind } of settings) {
    if (!Object.hasOwn(content, key) || content[key] === null) continue;
    const value = toFlagValue(kind, content[key]);
    if (value === null) {
      throw failure(
        "invalid",
        `${key} must be ${expectedFormats[kind]}, not ${JSON.stringify(content[key])}`,
      );
    }
    values.set(key, value);
  }
  rejectUnsupportedSettings(values, "file");
  return values;
}

/**
 * Merges flags and file settings. A setting that appears in both is ambiguous and is rejected with
 * dockerd's message.
 */
export function mergeSettings(
  flags: ReadonlyMap<string, Value>,
  file: ReadonlyMap<string, Value>,
): Settings {
  const formatValue = (value: Value | undefined) =>
    typeof value === "object" ? `[${value.join(" ")}]` : maskCredentials(String(value));
  const conflicts = [...flags.keys()]
    .filter((key) => file.has(key))
    .map(
      (key) =>
        `${key}: (from flag: ${formatValue(flags.get(key))}, from file: ${formatValue(file.get(key))})`,
    );
  if (conflicts.length > 0) {
    throw failure(
      "invalid",
      `the following directives are specified both as a flag and in the configuration file: ${conflicts.join(", ")}`,
    );
  }
  return new Settings(new Map([...file, ...flags]));
}

const expectedFormats: Readonly<Record<Kind, string>> = {
  text: "a string",
  list: 'a list of strings: ["…"]',
  switch: "true or false",
  count: "a non-negative integer",
  map: 'an object of strings: {"NAME": "VALUE"}',
  tree: "an object",
  size: 'a size such as "64M"',
  pools: 'a list of pools: [{"base": "CIDR", "size": BITS}]',
  ulimits: 'an object of limits: {"NAME": {"Name": "NAME", "Soft": NUMBER, "Hard": NUMBER}}',
};

/**
 * Converts a JSON value to the form that the equivalent flag produces. Returns null if it has the
 * wrong type.
 */
function toFlagValue(kind: Kind, value: unknown): Value | null {
  switch (kind) {
    case "text":
      return typeof value === "string" ? value : null;
    case "switch":
      return typeof value === "boolean" ? value : null;
    case "count":
      return Number.isSafeInteger(value) && Number(value) >= 0 ? Number(value) : null;
    case "list":
      return Array.isArray(value) && value.every((item) => typeof item === "string") ? value : null;
    case "map": {
      if (!isObject(value)) return null;
      const entries = Object.entries(value);
      // Sizes and counts are often written without quotes.
      const hasOnlyScalars = entries.every(([, item]) =>
        ["string", "number", "boolean"].includes(typeof item),
      );
      return hasOnlyScalars ? entries.map(([name, item]) => `${name}=${String(item)}`) : null;
    }
    case "tree":
      return isObject(value) ? flattenEntries(value) : null;
    case "size":
      return typeof value === "string" || typeof value === "number" ? String(value) : null;
    case "pools":
      if (!Array.isArray(value) || !value.every(isObject)) return null;
      return value.map((pool) =>
        Object.entries(pool)
          .map(([name, item]) => `${name}=${String(item)}`)
          .join(","),
      );
    case "ulimits": {
      if (!isObject(value)) return null;
      const limits = Object.entries(value);
      if (!limits.every(([, limit]) => isObject(limit))) return null;
      return limits.map(([name, limit]) => {
        const { Soft, Hard } = limit as Readonly<Record<string, unknown>>;
        return `${name}=${String(Soft)}:${String(Hard)}`;
      });
    }
    default:
      return kind satisfies never;
  }
}

/** Flattens nested objects to `NAME=NAME=VALUE` entries, as used by dockerd's flags. */
function flattenEntries(tree: Readonly<Record<string, unknown>>): readonly string[] {
  return Object.entries(tree).flatMap(([name, item]) =>
    isObject(item)
      ? flattenEntries(item).map((entry) => `${name}=${entry}`)
      : `${name}=${typeof item === "string" ? item : JSON.stringify(item)}`,
  );
}

function parseBooleanFlag(flag: string, value: string): boolean {
  if (["1", "t", "T", "true", "TRUE", "True"].includes(value)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(value)) return false;
  throw usageError(`invalid argument "${value}" for ${flag}: true or false`);
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function usageError(text: string): ShoalError {
  return failure("invalid", `${text}\nSee 'shoald --help'.`);
}

const typeNames: Readonly<Record<Kind, string>> = {
  text: "string",
  list: "list",
  switch: "",
  count: "int",
  map: "map",
  tree: "map",
  size: "bytes",
  pools: "pool",
  ulimits: "ulimit",
};

/** Returns the help text for all flags, sorted by name. */
export function flagHelp(): string {
  const lines = [
    ...settings.flatMap(({ flag, short, kind, help }) =>
      help === undefined ? [] : { flag, short, word: typeNames[kind], help },
    ),
    {
      flag: "config-file",
      short: undefined,
      word: "string",
      help: 'Configuration file with the same keys as dockerd (default "/etc/shoal/daemon.json")',
    },
    { flag: "help", short: undefined, word: "", help: "Print usage" },
    {
      flag: "host-shutdown",
      short: undefined,
      word: "",
      help: "Move this node's tasks to other nodes, stop all containers and quit; run it before the host shuts down",
    },
    {
      flag: "remove-http-proxy",
      short: undefined,
      word: "",
      help: "Remove the HTTP proxy that a stopped daemon has left running, with its ports and keys, and quit",
    },
    { flag: "version", short: "v", word: "", help: "Print the version and quit" },
  ].sort((a, b) => (a.flag < b.flag ? -1 : 1));
  return lines
    .map(({ flag, short, word: typeName, help }) => {
      const name = `${short === undefined ? "    " : `-${short}, `}--${flag} ${typeName}`.trimEnd();
      return `  ${name.padEnd(38)} ${help}`;
    })
    .join("\n");
}
