/** The settings of dockerd 28 that Shoal does not implement: the values it accepts, and what to do about the others. */
import { failure } from "../lib/errors.ts";
import { cdiSpecDirectories } from "../model/defaults.ts";

export interface DockerdKey {
  readonly key: string;
  readonly flag: string;
  readonly short?: string;
  readonly kind: "text" | "list" | "switch" | "count" | "tree";
  /** The values that describe what Shoal does anyway, or a test for them. Each item of a list is checked. */
  readonly accepts: readonly (string | number | boolean)[] | ((item: string) => boolean);
  /** Shoal's behavior. It is logged for an accepted value, and it is the reason for a refusal. */
  readonly behavior: string;
  /** The advice for a refused value. */
  readonly remedy: string;
}

const anyValue = () => true;
const remove = "Remove the setting.";

function row(
  names: string | readonly [key: string, flag: string, short?: string],
  kind: DockerdKey["kind"],
  accepts: DockerdKey["accepts"],
  behavior: string,
  remedy = remove,
): DockerdKey {
  const [key, flag, short] = typeof names === "string" ? [names, names] : names;
  return { key, flag, kind, accepts, behavior, remedy, ...(short !== undefined && { short }) };
}

const noContainerd = "Shoal does not use containerd.";
const noProxy = "Shoal forwards published ports in the kernel and has no userland proxy.";
const noRealtime = "Shoal does not give containers real-time CPU time.";
const ownGateway = "Containers on the default bridge network always use its own gateway.";
const useMacvlan = "Create a macvlan network with --gateway instead.";
const raftTiming = "Shoal sets the Raft timeouts itself.";
const useSlowdown = 'Use "slowdown" to lengthen them.';
const rootOnly = "Remove the setting, and run containers with --user.";

export const dockerdKeys: readonly DockerdKey[] = [
  row(
    "allow-direct-routing",
    "switch",
    [],
    "Shoal has no setting for direct routing to containers.",
    "Remove the setting, and publish the ports.",
  ),
  row("allow-nondistributable-artifacts", "list", anyValue, "dockerd 28 ignores this setting too."),
  row(
    "api-cors-header",
    "text",
    [""],
    "The API sends no CORS headers.",
    "Add them in a reverse proxy.",
  ),
  row(
    ["authorization-plugins", "authorization-plugin"],
    "list",
    [],
    "Shoal does not run authorization plugins.",
    "Restrict the API with the socket's group or with TLS client certificates.",
  ),
  row(
    "bip6",
    "text",
    [""],
    "Shoal chooses the IPv6 gateway of the default bridge network.",
    'Set the subnet with "fixed-cidr-v6".',
  ),
  row(
    ["bridge", "bridge", "b"],
    "text",
    [""],
    "Shoal always creates the default bridge network itself.",
    "Remove the setting, and run containers with --network none or on a macvlan network.",
  ),
  row(
    "builder",
    "tree",
    (item) => !/^entitlements=(network-host=false|security-insecure=true)$/i.test(item),
    "Shoal has its own builder, without BuildKit's garbage collection, history and entitlement settings.",
    "Remove the entitlement.",
  ),
  row(
    ["cdi-spec-dirs", "cdi-spec-dir"],
    "list",
    cdiSpecDirectories,
    "Shoal reads CDI specifications from the default directories.",
    "Move the specifications there.",
  ),
  row("containerd", "text", anyValue, noContainerd),
  row("containerd-namespace", "text", anyValue, noContainerd),
  row("containerd-plugin-namespace", "text", anyValue, noContainerd),
  row("containerd-plugins-namespace", "text", anyValue, noContainerd),
  row("cpu-rt-period", "count", [0], noRealtime),
  row("cpu-rt-runtime", "count", [0], noRealtime),
  row(
    "cri-containerd",
    "switch",
    [false],
    noContainerd,
    "Run containerd as a separate service for Kubernetes.",
  ),
  row("default-gateway", "text", [""], ownGateway, useMacvlan),
  row("default-gateway-v6", "text", [""], ownGateway, useMacvlan),
  row(
    "default-runtime",
    "text",
    ["runc", "io.containerd.runc.v2", ""],
    "Shoal runs all containers with its built-in runtime, which takes the place of runc.",
    "Remove the setting. For GPUs, use --gpus or CDI devices.",
  ),
  row("deprecated-key-path", "text", anyValue, "dockerd 28 ignores this setting too."),
  row(
    ["exec-opts", "exec-opt"],
    "list",
    ["native.cgroupdriver=cgroupfs"],
    "Shoal manages cgroups directly, also on hosts with systemd.",
  ),
  row("experimental", "switch", anyValue, "Shoal has no experimental features."),
  row(
    ["features", "feature"],
    "tree",
    (item) => item !== "cdi=false",
    "Shoal has one builder and one image store, and CDI is always enabled.",
    "Remove the feature.",
  ),
  row(
    "init-path",
    "text",
    [""],
    "Shoal uses its built-in init.",
    "Remove the setting, or make your init the image's entrypoint.",
  ),
  row(
    "ip-masq",
    "switch",
    [true],
    "Shoal always masquerades traffic from the default bridge network.",
    "Create a network with --opt com.docker.network.bridge.enable_ip_masquerade=false instead.",
  ),
  row("live-restore", "switch", [true], "Containers always keep running when the daemon stops."),
  row("log-format", "text", ["json"], "The daemon always logs JSON lines."),
  row("max-concurrent-uploads", "count", [5], "A push uploads five layers at a time."),
  row("max-download-attempts", "count", [5], "Shoal retries failed downloads on its own schedule."),
  row(
    "network-control-plane-mtu",
    "count",
    anyValue,
    "Shoal has no gossip protocol whose packets this setting would limit.",
  ),
  row(
    "network-diagnostic-port",
    "count",
    [0],
    "Shoal has no network diagnostic server.",
    "Use `shoal network doctor` instead.",
  ),
  row("raw-logs", "switch", anyValue, "The daemon's log never has colors."),
  row(
    "resolv-conf",
    "text",
    ["/etc/resolv.conf", ""],
    "Shoal reads the host's DNS settings from /etc/resolv.conf.",
    'Use "dns", "dns-search" and "dns-opts" instead.',
  ),
  row("rootless", "switch", [false], "The daemon runs as root.", rootOnly),
  row(
    ["runtimes", "add-runtime"],
    "tree",
    [],
    "Shoal cannot run other OCI runtimes.",
    "Remove the setting. For GPUs, use --gpus or CDI devices.",
  ),
  row(
    "seccomp-profile",
    "text",
    ["builtin", ""],
    "Containers get the built-in seccomp profile by default.",
    "Give containers their profile with --security-opt seccomp=FILE.",
  ),
  row("selinux-enabled", "switch", [false], "Shoal does not apply SELinux labels."),
  row(
    ["storage-driver", "storage-driver", "s"],
    "text",
    ["overlay2", ""],
    "Shoal always stores layers with overlayfs.",
    "Remove the setting, and put the data root on a file system that supports overlayfs.",
  ),
  row(
    ["storage-opts", "storage-opt"],
    "list",
    [],
    "Shoal's storage driver has no options.",
    "Remove the setting. To limit disk usage, give the data root its own file system.",
  ),
  row(
    "swarm-default-advertise-addr",
    "text",
    [""],
    "Shoal has no default for the advertised address.",
    "Pass --advertise-addr to `docker swarm init` or `docker swarm join`.",
  ),
  row("swarm-raft-election-tick", "count", [0], raftTiming, useSlowdown),
  row("swarm-raft-heartbeat-tick", "count", [0], raftTiming, useSlowdown),
  row("userland-proxy", "switch", [false], noProxy),
  row("userland-proxy-path", "text", anyValue, noProxy),
  row("userns-remap", "text", [""], "Shoal does not remap user IDs.", rootOnly),
];

/** Returns why the value is refused, or null if it is accepted or the key is not in the table. */
function refusalOf(
  key: string,
  value: string | number | boolean | readonly string[],
): string | null {
  const known = dockerdKeys.find((candidate) => candidate.key === key);
  if (known === undefined) return null;
  const { accepts, behavior, remedy } = known;
  const refused = (typeof value === "object" ? value : [value]).find((item) =>
    typeof accepts === "function" ? !accepts(String(item)) : !accepts.includes(item),
  );
  if (refused === undefined) return null;
  const choices = typeof accepts === "function" ? [] : accepts.filter((item) => item !== "");
  const only = choices.length > 0 ? `, only ${choices.join(" or ")}` : "";
  // The entries of a runtime begin with its name, which is enough to identify it.
  const shown = key === "runtimes" ? String(refused).split("=")[0] : String(refused);
  return `${shown} is not supported${only}. ${behavior} ${remedy}`;
}

/** Throws one error that lists every refused setting, so that a file can be corrected in one pass. */
export function refuseUnsupported(
  values: ReadonlyMap<string, string | number | boolean | readonly string[]>,
  source: "file" | "flags",
): void {
  const problems = dockerdKeys.flatMap(({ flag, key }) => {
    const value = values.get(key);
    const refusal = value === undefined ? null : refusalOf(key, value);
    return refusal === null ? [] : `${source === "file" ? `"${key}"` : `--${flag}`}: ${refusal}`;
  });
  if (problems.length > 0) throw failure("invalid", problems.join("\n"));
}

/** Returns a log message for each accepted setting that has no effect. */
export function noticesOf(isSet: (key: string) => boolean): readonly string[] {
  return dockerdKeys
    .filter(({ key }) => isSet(key))
    .map(({ behavior, key }) => `The setting "${key}" has no effect. ${behavior}`);
}
