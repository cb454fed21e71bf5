/**
 * The authoritative list of intended differences between Shoal and Docker 29.
 * docs/reference/docker-compatibility.md shows it as a table.
 */
import { createdWith, endpoint, inService, onInternal } from "./conditions.ts";
import { olderDockerd } from "./older-dockerd.ts";
import { referenceMajor } from "./peer.ts";
import { absent, type Difference, type Intended } from "./rules.ts";

/** Returns true if the scenario requested slave propagation on the mount that differs. */
function asksForSlave({ key }: Difference, history: string): boolean {
  return new RegExp(`[:=]${key.replace("mounts ", "")}/?[:,]\\S*slave`).test(history);
}

/** Returns true if the last command is a raw request that has Shoal's newest API version on Docker 29. */
function usesNewestApi(_: Difference, history: string): boolean {
  return /\/v\$API\/[^\n]*$/.test(history);
}

/** Choices in how the API reads requests and writes responses. */
const ownApi: readonly Intended[] = [
  {
    difference:
      "Below API 1.52, inspect has the deprecated fields of `NetworkSettings` and `Config.OnBuild` even if they are empty.",
    reason: "These API versions define the fields, and their clients may read them.",
    rules: [
      {
        key: /^(NetworkSettings\.\w+|Config\.OnBuild)$/,
        shoal: /^(""|0|false|null)$/,
        dockerd: absent,
        unless: usesNewestApi,
      },
    ],
  },
  {
    difference:
      "An invalid `--tmpfs` option is refused when the container is created, not when it starts. A refused create leaves no volume.",
    reason: "A refused request changes nothing.",
    rules: [
      {
        key: "exit",
        shoal: /^(1|125) <error/,
        dockerd: "0",
        command: /^docker create .*--tmpfs \S+:bogus/,
      },
      { key: "line db", shoal: absent, command: /^docker volume ls/, history: /-v db:\/twice/ },
      { key: "stdout", shoal: "", dockerd: "<one>\n", command: /--tmpfs \S+:bogus/ },
      {
        key: "exit",
        shoal: "1 <error: no such container>",
        dockerd: "0",
        history: /--tmpfs \S+:bogus/,
      },
    ],
  },
  {
    difference:
      "Empty labels and options of a volume or of an endpoint are `null` in inspect, also if the request had an empty list or object. A commit omits an empty `Healthcheck`.",
    reason: "Shoal stores the settings, not the request, and both forms mean the same.",
    rules: [
      {
        key: endpoint("Aliases|Links|IPAMConfig|DriverOpts"),
        shoal: "null",
        dockerd: /^(\[\]|\{\})$/,
      },
      { key: "Healthcheck", shoal: absent, dockerd: "{}", command: /^docker image inspect/ },
      { key: "Labels", shoal: "null", dockerd: "{}", command: /\/volumes\// },
      { key: "Options", shoal: "null", dockerd: "{}", history: /"DriverOpts":\{\}/ },
    ],
  },
  {
    difference:
      "A service's spec omits empty `Resources` and `Privileges` and an unset `MaxAttempts`, and shows the `Monitor` and the endpoint mode that are in effect.",
    reason: "The values mean the same, so a spec that is sent back replaces no task.",
    rules: [
      {
        key: "Spec.TaskTemplate.Resources",
        shoal: absent,
        dockerd: "{}",
        history: /"Resources":\{\}/,
      },
      {
        key: /^Spec\.TaskTemplate\.ContainerSpec\.Privileges\./,
        shoal: absent,
        dockerd: /^(null|false)$/,
        history: /"Privileges":\{\}/,
      },
      { key: "Spec.TaskTemplate.RestartPolicy.MaxAttempts", shoal: absent, dockerd: "0" },
      { key: /^Spec\.(Update|Rollback)Config\.Monitor$/, shoal: "5000000000", dockerd: absent },
      { key: "Spec.EndpointSpec.Mode", shoal: '"vip"', dockerd: absent },
    ],
  },
  {
    difference:
      "An entry of `Binds` that has only a container path is shown like any other anonymous volume.",
    reason: "dockerd omits the name of this volume, so a client cannot find it.",
    rules: [
      { key: /^Mounts\.\/mnt\/anon\.(Name|Source|Mode)$/ },
      { key: /^(Config\.)?Volumes\.\/mnt\/anon$/, dockerd: absent },
      { key: /^(Config\.)?Volumes$/, shoal: absent, history: /"Binds":\["\/mnt\/anon"\]/ },
    ],
  },
  {
    difference:
      "`--link` on the default network sets the link variables, and causes no deprecation warning.",
    reason:
      "Shoal supports links as Docker 28 does, so that containers that read the variables keep working.",
    rules: [
      {
        key: "stderr",
        equalWithout: /^WARNING: Links on the default bridge network .*\n/m,
        command: /--link /,
      },
      { key: /^env PEER_/, dockerd: absent, history: /--link / },
    ],
  },
  {
    difference: "`HostConfig.Mounts` does not gain the label `com.docker.volume.anonymous`.",
    reason: "Inspect returns the mount as it was sent. The label belongs to the volume.",
    rules: [
      {
        key: /^HostConfig\.Mounts\.\d\.VolumeOptions\.Labels\.com\.docker\.volume\.anonymous$/,
        shoal: absent,
      },
    ],
  },
  {
    difference:
      "A service whose tasks could write to the same volume causes a warning, and a volume with the files of a database admits one writer.",
    reason: "A second writer corrupts a database.",
    rules: [
      {
        key: "stderr",
        equalWithout: /^volume \w+ gains a second writer .*\n/gm,
        command: /^docker service /,
      },
    ],
  },
  {
    difference: "`Cmd` and `Entrypoint` can be a string instead of a list.",
    reason: "The API specifies both forms, and Docker 28 accepts them.",
    rules: [{ key: "exit", shoal: "0", dockerd: /^400 /, command: /"(Cmd|Entrypoint)":"/ }],
  },
];

/** Consequences of Shoal's own runtime and storage. */
const ownRuntime: readonly Intended[] = [
  {
    difference:
      "The soft limit of open files is 1024 unless `--ulimit` or `default-ulimits` sets it.",
    reason:
      "dockerd passes on the limit of containerd. With the packages of Docker 29, that is also 1024.",
    rules: [
      {
        key: /^(limits|init) Max open files$/,
        shoal: /^1024 /,
        equalWithout: /^\d+/,
        unless: createdWith(/nofile=/),
      },
    ],
  },
  {
    difference: "A task with a memory reservation or a priority has a lower `OomScoreAdj`.",
    reason: "The kernel then kills other tasks first when the node runs out of memory.",
    rules: [
      {
        key: /^(HostConfig\.OomScoreAdj|process oom)$/,
        shoal: /^-\d+$/,
        dockerd: "0",
        history: /--reserve-memory/,
      },
    ],
  },
  {
    difference:
      "The mount point of a file has mode 644 instead of 755 if `docker cp` ran before the first start.",
    reason: "Both engines use 644 otherwise. The file is empty, and only a commit shows it.",
    rules: [
      {
        key: /^files /,
        shoal: /^regular empty file 644 /,
        equalWithout: / (644|755) /,
        history: /docker create --name one[\s\S]*docker cp [\s\S]*docker start one/,
      },
    ],
  },
  {
    difference: "A tmpfs on a new directory also has mode 1777 in a task that replaces another.",
    reason:
      "On dockerd, such a task can get mode 755 on an overlay network, unlike the first task.",
    rules: [
      {
        key: /^files \/(run|mnt\/a|mnt\/a\/b|opt\/x)$/,
        shoal: "directory 1777 0:0 0,0",
        dockerd: "directory 755 0:0 0,0",
        history: /service create .*type=tmpfs[\s\S]*service update/,
      },
    ],
  },
  {
    difference:
      "A container with a stop timeout of 0 exits with 137, even if it handles the stop signal.",
    reason:
      "Shoal sends only `SIGKILL`. dockerd sends both signals at once, so its exit code depends on timing.",
    rules: [{ key: "StatusCode", shoal: "137", dockerd: "143", history: /"StopTimeout":0/ }],
  },
  {
    difference: "A process has each supplementary group only once.",
    reason: "dockerd repeats a group that is given twice, which has no effect.",
    rules: [
      { key: /^(init|process) Groups$/, equalWithout: /\b(\d+) (?=\1\b)/g },
      { key: "stdout", equalWithout: /\b(\d+(?:\([\w-]+\))?),(?=\1[,\n])/g, command: / id$/ },
    ],
  },
  {
    difference:
      "The `LogConfig` of a task has `max-size` and `max-file` unless the service sets a size.",
    reason: "Task logs have a default limit, so that they cannot fill the disk.",
    rules: [
      {
        key: /^HostConfig\.LogConfig\.Config\.max-(size|file)$/,
        dockerd: absent,
        history: inService,
      },
      { key: "HostConfig.LogConfig.Config", shoal: absent, dockerd: "{}", history: inService },
    ],
  },
  {
    difference:
      "`Runtime` is `shoal-core`, and `GraphDriver` has other paths and no `LowerDir` or `ID`.",
    reason: "Shoal has its own runtime and data layout.",
    rules: [
      { key: "HostConfig.Runtime", shoal: '"shoal-core"', dockerd: '"runc"' },
      { key: /^GraphDriver\.Data\.(Lower|Upper|Work|Merged)Dir$/ },
      { key: "GraphDriver.Data.ID", shoal: absent },
    ],
  },
  {
    difference:
      "With cgroup v1, the cgroup namespace is private by default, and the `cpuset`, `blkio` and other optional hierarchies are mounted only if a limit needs them.",
    reason: "The default matches cgroup v2, and each hierarchy adds to the start time.",
    rules: [
      {
        key: "HostConfig.CgroupnsMode",
        shoal: '"private"',
        dockerd: '"host"',
        unless: createdWith(/--cgroupns host/),
      },
      {
        key: /^mounts \/sys\/fs\/cgroup\/(cpuset|blkio|systemd|hugetlb|net_cls.*|perf_event|rdma|misc)$/,
        shoal: absent,
      },
      {
        key: "cgroup cpuset/cpuset.cpus",
        shoal: absent,
        unless: createdWith(/--cpuset-cpus 0/),
      },
    ],
  },
  {
    difference:
      "If the daemon lacks `CAP_SYS_RESOURCE`, a `--ulimit` above its own hard limit is lowered to that limit.",
    reason:
      "Images that ask for unlimited values still start on such hosts. dockerd fails to start the container.",
    rules: [{ key: "exit", dockerd: /operation not permitted/, history: /--ulimit memlock=-1/ }],
  },
  {
    difference:
      "Masked paths and the directory `/sys/fs/cgroup` are read-only mounts with stricter flags.",
    reason: "A container has no reason to write to them.",
    rules: [
      {
        key: /^mounts \/(proc\/(acpi|asound|interrupts|kcore|keys|latency_stats|sched_debug|scsi|timer_list|timer_stats)|sys\/firmware)$/,
        shoal: /^(dev)?tmpfs ro,/,
        dockerd: /^tmpfs /,
      },
      { key: "mounts /sys/fs/cgroup", shoal: /^tmpfs ro,/, equalWithout: /^tmpfs r[ow]/ },
    ],
  },
  {
    difference:
      "The root file system, volumes and secrets are private mounts, not slaves of the host's mounts.",
    reason: "Only a bind mount with a propagation option receives mounts from the host.",
    rules: [{ key: /^mounts /, dockerd: / master/, equalWithout: / master/, unless: asksForSlave }],
  },
  {
    difference:
      "`SecurityOpt` does not gain `label=disable` with `--privileged` or `--pid host`, and `AppArmorProfile` is empty on a host without AppArmor.",
    reason: "Shoal reports only the options that were given, and a profile that it applied.",
    rules: [
      { key: "AppArmorProfile", shoal: '""', dockerd: '"unconfined"' },
      {
        key: "HostConfig.SecurityOpt",
        equalWithout: /null|,?"label=disable"|[[\]]/g,
        history: /--privileged|--pid host/,
      },
    ],
  },
  {
    difference:
      "Inspect shows resolved values: file paths, network IDs, DNS names and a shared host name before the first start, the assigned host port of a task, exposed ports on an internal network, and the health status from before a pause. `SandboxID` and `SandboxKey` are set exactly while the container runs.",
    reason:
      "Shoal stores the resolved container, not the request. The sandbox is the running container's network namespace.",
    rules: [
      {
        key: /^(ResolvConf|Hostname|Hosts|Log)Path$/,
        shoal: /^"<data-root>\/containers\//,
        dockerd: '""',
      },
      { key: endpoint("NetworkID"), shoal: /^"<network-/, dockerd: '""' },
      // dockerd sets the names when the container starts successfully.
      { key: endpoint("DNSNames"), dockerd: "null" },
      { key: /^NetworkSettings\.Sandbox(ID|Key)$/ },
      {
        key: /^NetworkSettings\.Ports\.\d+\/\w+$/,
        shoal: "null",
        dockerd: absent,
        history: onInternal,
      },
      { key: "NetworkSettings.Ports", shoal: absent, dockerd: "{}", history: onInternal },
      {
        key: "State.Health.Status",
        shoal: '"starting"',
        dockerd: '"unhealthy"',
        history: /(--health-start-period|"Healthcheck":)[\s\S]*(docker |\/)(commit|pause)/,
      },
      { key: "Config.Hostname", dockerd: '"<side-short>"', history: /--network container:/ },
      {
        key: /^HostConfig\.PortBindings\..*HostPort$/,
        shoal: '"<port>"',
        dockerd: '""',
        history: inService,
      },
    ],
  },
];

/** Consequences of Shoal's own network stack. */
const ownNetworks: readonly Intended[] = [
  {
    difference:
      "A container on `none` can be connected to another network, `--volumes-from` accepts a container with a tmpfs mount, and `docker update --memory` does not need `--memory-swap` if swap is unset or unlimited.",
    reason: "dockerd refuses these requests, but their meaning is clear.",
    rules: [
      {
        key: "exit",
        shoal: "0",
        dockerd: "1 <error: memoryswap>",
        command: /^docker update --memory 48m /,
        unless: (_, history) => /-m \d+m(?! --memory-swap -1)|--memory-swap \d/.test(history),
      },
      {
        key: "exit",
        shoal: "0",
        dockerd: /^1 Unable to find image/,
        command: /^docker create .*--volumes-from/,
        history: /--mount \S*type=tmpfs/,
      },
      {
        key: "exit",
        shoal: "0",
        dockerd: /^1 /,
        command: /^docker network connect/,
        history: /--net(work)?[ =]none/,
      },
    ],
  },
  {
    difference:
      "A container that leaves its last user-defined network gets the host's name servers back.",
    reason:
      "`/etc/resolv.conf` follows the container's current networks. dockerd keeps 127.0.0.11.",
    rules: [
      { key: "resolver nameserver", dockerd: "127.0.0.11", history: /network disconnect/ },
      {
        key: "resolver options",
        equalWithout: /<absent>| ?ndots:0/,
        history: /network disconnect/,
      },
    ],
  },
  {
    difference:
      "The interfaces of a container with several networks can be numbered in another order.",
    reason: "Docker does not define the order.",
    rules: [
      {
        key: /^network /,
        equalWithout: /\beth\d/,
        history: /network connect|service .*(-p |--publish)/,
      },
      // The address on docker_gwbridge has no owner, so its placeholder is the interface's name.
      {
        key: /^network address <eth\d>\/16$/,
        equalWithout: /<absent>|^eth\d brd 172\.18\.255\.255$/,
        history: inService,
      },
      { key: "network route 172.18.0.0/16", equalWithout: /\beth\d/g, history: inService },
    ],
  },
  {
    difference: "A port is listed on `::` only if the container has an IPv6 address.",
    reason:
      "For other containers, the userland proxy serves only TCP, and only as an addition to the IPv4 port.",
    rules: [
      { key: /^NetworkSettings\.Ports\.\d+\/\w+\.1\.Host(Ip|Port)$/, shoal: absent },
      { key: /^line .* -> \[::\]:/, shoal: absent, command: /^docker port/ },
    ],
  },
  {
    difference:
      "A task that has a published port and no network of its own has its host name in `/etc/hosts`.",
    reason: "Many programs look up their own host name when they start.",
    rules: [
      {
        key: /^hosts /,
        dockerd: absent,
        shoal: /^<eth1>$/,
        unless: createdWith(/--network/),
        history: /service .*(-p |--publish)/,
      },
    ],
  },
  {
    difference:
      "A renamed container has no `DNSNames` on `bridge`, `host` or `none`, and keeps its new name on other networks after a restart of the daemon.",
    reason:
      "These networks do not resolve names. dockerd lists them after a rename only, and returns to the old name when it restarts.",
    rules: [
      {
        key: /^NetworkSettings\.Networks\.(bridge|host|none)\.DNSNames$/,
        shoal: "null",
        history: /docker rename/,
      },
      {
        key: endpoint("DNSNames"),
        shoal: /^\["onex",/,
        equalWithout: /^\["onex?"/,
        history: /docker rename[\s\S]*restart the daemon/,
      },
    ],
  },
  {
    difference: "Inspect shows a `Gateway` for overlay networks, although no route uses it.",
    reason: "The network's gateway address is reserved, and Shoal 0.1.0 reported it.",
    rules: [{ key: /^NetworkSettings\.Networks\.(mesh|ingress)\.Gateway$/, dockerd: '""' }],
  },
];

export const intended: readonly Intended[] = [...ownApi, ...ownRuntime, ...ownNetworks];

/** Returns the entries that apply to a dockerd with this major version. */
export function listIntended(major: number): readonly Intended[] {
  return major < referenceMajor ? [...intended, ...olderDockerd] : intended;
}
