/**
 * The dockerd 29 settings that Shoal does not implement, with the values that it accepts and advice
 * for the others.
 */

import { failure } from "../../lib/errors.ts";
import { cdiSpecDirectories } from "../../model/defaults.ts";

export interface DockerdKey {
  readonly key: string;
  readonly flag: string;
  readonly short?: string;
  readonly kind: "text" | "list" | "switch" | "count" | "tree";
  /**
   * The values that match Shoal's fixed behavior, or a predicate for them. Each item of a list is
   * checked.
   */
  readonly accepts: readonly (string | number | boolean)[] | ((item: string) => boolean);
  /**
   * Additional values that are accepted with a warning in `docker info`, because dockerd would
   * behave differently.
   */
  readonly tolerates?: RegExp;
  /**
   * A description of Shoal's behavior. It is logged for an accepted value and included in the error
   * for a rejected one.
   */
  readonly behavior: string;
  /** The advice for a rejected value. */
  readonly remedy: string;
}

const anyValue = () => true;
const defaultRemedy = "Remove the setting.";

function defineKey(
  names: string | readonly [key: string, flag: string, short?: string],
  kind: DockerdKey["kind"],
  accepts: DockerdKey["accepts"],
  behavior: string,
  remedy = defaultRemedy,
): DockerdKey {
  const [key, flag, short] = typeof names === "string" ? [names, names] : names;
  return { key, flag, kind, accepts, behavior, remedy, ...(short !== undefined && { short }) };
}

function withToleratedValues(tolerates: RegExp, key: DockerdKey): DockerdKey {
  return { ...key, tolerates };
}

const noContainerd = "Shoal does not use containerd.";
const noRealtime = "Shoal does not give containers real-time CPU time.";
const raftTiming = "Shoal sets the Raft timeouts itself.";
const useSlowdown = 'Use "slowdown" to lengthen them.';
const rootOnly = "Remove the setting, and run containers with --user.";

export const dockerdKeys: readonly DockerdKey[] = [
  defineKey(
    "allow-direct-routing",
    "switch",
    [],
    "Shoal has no setting for direct routing to containers.",
    "Remove the setting, and publish the ports.",
  ),
  defineKey(
    "allow-nondistributable-artifacts",
    "list",
    anyValue,
    "dockerd 28 ignores this setting too.",
  ),
  defineKey(
    "api-cors-header",
    "text",
    [""],
    "The API sends no CORS headers.",
    "Add them in a reverse proxy.",
  ),
  defineKey(
    ["authorization-plugins", "authorization-plugin"],
    "list",
    [],
    "Shoal does not run authorization plugins.",
    "Restrict the API with the socket's group or with TLS client certificates.",
  ),
  defineKey(
    "bridge-accept-fwmark",
    "text",
    [""],
    "Shoal does not accept packets for bridge networks by their firewall mark.",
    "Remove the setting, and publish the ports.",
  ),
  defineKey(
    "builder",
    "tree",
    (item) => !/^entitlements=(network-host=false|security-insecure=true)$/i.test(item),
    "Shoal has its own builder, without BuildKit's garbage collection, history and entitlement settings.",
    "Remove the entitlement.",
  ),
  defineKey(
    ["cdi-spec-dirs", "cdi-spec-dir"],
    "list",
    cdiSpecDirectories,
    "Shoal reads CDI specifications from the default directories.",
    "Move the specifications there.",
  ),
  defineKey("containerd", "text", anyValue, noContainerd),
  defineKey("containerd-namespace", "text", anyValue, noContainerd),
  defineKey("containerd-plugin-namespace", "text", anyValue, noContainerd),
  defineKey("containerd-plugins-namespace", "text", anyValue, noContainerd),
  defineKey("cpu-rt-period", "count", [0], noRealtime),
  defineKey("cpu-rt-runtime", "count", [0], noRealtime),
  defineKey(
    "cri-containerd",
    "switch",
    [false],
    noContainerd,
    "Run containerd as a separate service for Kubernetes.",
  ),
  defineKey(
    "default-stop-timeout",
    "count",
    [10],
    "Containers have 10 seconds to stop by default.",
    "Give containers their timeout with --stop-timeout, and services with --stop-grace-period.",
  ),
  defineKey("deprecated-key-path", "text", anyValue, "dockerd 28 ignores this setting too."),
  withToleratedValues(
    /^native\.cgroupdriver=systemd$/,
    defineKey(
      ["exec-opts", "exec-opt"],
      "list",
      ["native.cgroupdriver=cgroupfs"],
      "Shoal manages cgroups directly, also on hosts with systemd.",
    ),
  ),
  defineKey("experimental", "switch", anyValue, "Shoal has no experimental features."),
  defineKey(
    ["features", "feature"],
    "tree",
    (item) => item !== "cdi=false",
    "Shoal has one builder and one image store, and CDI is always enabled.",
    "Remove the feature.",
  ),
  defineKey(
    "firewall-backend",
    "text",
    ["iptables", "nftables", ""],
    "Shoal keeps its rules in nftables, and also lets containers' traffic through the host's iptables.",
  ),
  defineKey(
    "init-path",
    "text",
    [""],
    "Shoal uses its built-in init.",
    "Remove the setting, or make your init the image's entrypoint.",
  ),
  defineKey(
    "ip-masq",
    "switch",
    [true],
    "Shoal always masquerades traffic from the default bridge network.",
    "Create a network with --opt com.docker.network.bridge.enable_ip_masquerade=false instead.",
  ),
  withToleratedValues(
    /^false$/,
    defineKey(
      "live-restore",
      "switch",
      [true],
      "Containers keep running when the daemon stops, unless the host is shutting down.",
    ),
  ),
  withToleratedValues(
    /^text$/,
    defineKey("log-format", "text", ["json", ""], "The daemon always logs JSON lines."),
  ),
  withToleratedValues(
    /^\d+$/,
    defineKey(
      "max-download-attempts",
      "count",
      [5],
      "Shoal gives up a download after five attempts without progress.",
    ),
  ),
  withToleratedValues(
    /^1\.\d+$/,
    defineKey("min-api-version", "text", ["1.24", ""], "Shoal accepts API version 1.24 and later."),
  ),
  defineKey(
    "network-control-plane-mtu",
    "count",
    anyValue,
    "Shoal has no gossip protocol whose packets this setting would limit.",
  ),
  defineKey(
    "network-diagnostic-port",
    "count",
    [0],
    "Shoal has no network diagnostic server.",
    "Use `shoal network doctor` instead.",
  ),
  defineKey(
    "nri-opts",
    "tree",
    (item) => !/^enable(=(?!false$).*)?$/.test(item),
    "Shoal does not run Node Resource Interface (NRI) plugins.",
  ),
  defineKey("raw-logs", "switch", anyValue, "The daemon's log never has colors."),
  defineKey(
    "resolv-conf",
    "text",
    ["/etc/resolv.conf", ""],
    "Shoal reads the host's DNS settings from /etc/resolv.conf.",
    'Use "dns", "dns-search" and "dns-opts" instead.',
  ),
  defineKey("rootless", "switch", [false], "The daemon runs as root.", rootOnly),
  defineKey(
    "seccomp-profile",
    "text",
    ["builtin", ""],
    "Containers get the built-in seccomp profile by default.",
    "Give containers their profile with --security-opt seccomp=FILE.",
  ),
  withToleratedValues(
    /^(aufs|btrfs|devicemapper|fuse-overlayfs|overlay|overlayfs|vfs|zfs)$/,
    defineKey(
      ["storage-driver", "storage-driver", "s"],
      "text",
      ["overlay2", ""],
      "Shoal always stores layers with overlayfs.",
      "Remove the setting, and put the data root on a file system that supports overlayfs.",
    ),
  ),
  // Options that limit disk usage or put the data on another device are rejected.
  defineKey(
    ["storage-opts", "storage-opt"],
    "list",
    (item) =>
      /^(overlay2\.override_kernel_check|btrfs\.min_space|dm\.use_deferred_\w+)=/.test(item),
    "Shoal's storage driver has no options.",
    "Remove the setting. To limit disk usage, give the data root its own file system.",
  ),
  defineKey(
    "swarm-default-advertise-addr",
    "text",
    [""],
    "Shoal has no default for the advertised address.",
    "Pass --advertise-addr to `docker swarm init` or `docker swarm join`.",
  ),
  defineKey("swarm-raft-election-tick", "count", [0], raftTiming, useSlowdown),
  defineKey("swarm-raft-heartbeat-tick", "count", [0], raftTiming, useSlowdown),
  defineKey("userland-proxy-path", "text", anyValue, "The userland proxy is built in."),
];

function isAccepted({ accepts }: DockerdKey, item: string): boolean {
  return typeof accepts === "function" ? accepts(item) : accepts.map(String).includes(item);
}

/** Returns why the value is rejected, or null if it is accepted or the key is not in the table. */
function getRejectionReason(
  key: string,
  value: string | number | boolean | readonly string[],
): string | null {
  const definition = dockerdKeys.find((candidate) => candidate.key === key);
  if (definition === undefined) return null;
  const { accepts, behavior, remedy } = definition;
  const rejectedValue = (typeof value === "object" ? value : [String(value)]).find(
    (item) => !isAccepted(definition, item) && definition.tolerates?.test(item) !== true,
  );
  if (rejectedValue === undefined) return null;
  const choices = typeof accepts === "function" ? [] : accepts.filter((item) => item !== "");
  const allowedValuesHint = choices.length > 0 ? `, only ${choices.join(" or ")}` : "";
  return `${rejectedValue} is not supported${allowedValuesHint}. ${behavior} ${remedy}`;
}

/**
 * Throws one error that lists every rejected setting, so that a file can be corrected in one pass.
 */
export function rejectUnsupportedSettings(
  values: ReadonlyMap<string, string | number | boolean | readonly string[]>,
  source: "file" | "flags",
): void {
  const problems = dockerdKeys.flatMap(({ flag, key }) => {
    const value = values.get(key);
    const rejectionReason = value === undefined ? null : getRejectionReason(key, value);
    return rejectionReason === null
      ? []
      : `${source === "file" ? `"${key}"` : `--${flag}`}: ${rejectionReason}`;
  });
  if (problems.length > 0) throw failure("invalid", problems.join("\n"));
}

interface SettingsReader {
  has(key: string): boolean;
  items(key: string): readonly string[];
}

/** Returns a log message for each accepted setting that has no effect. */
export function collectNotices(settings: SettingsReader): readonly string[] {
  return dockerdKeys
    .filter(({ key }) => settings.has(key))
    .map(({ behavior, key }) => `The setting "${key}" has no effect. ${behavior}`);
}

/** Returns a warning for each setting under which dockerd would behave differently. */
export function collectWarnings(settings: SettingsReader): readonly string[] {
  return dockerdKeys.flatMap((definition) => {
    const { key, behavior } = definition;
    const items = new Set(settings.items(key).filter((item) => !isAccepted(definition, item)));
    if (items.size === 0) return [];
    return `WARNING: The setting "${key}": ${[...items].join(", ")} has no effect. ${behavior}`;
  });
}
