/**
 * The authoritative list of intended differences between Shoal and dockerd 20.10. docs/dockerd.md
 * shows it as a table.
 */
import { absent, type Difference, type Rule } from "./rules.ts";

export interface Intended {
  readonly difference: string;
  readonly reason: string;
  readonly rules: readonly Rule[];
}

const asDocker28 = "Docker 28 does the same.";
const onInternal = /network create .*--internal/;
const inService = /docker service create/;
const endpoint = (field: string): RegExp =>
  new RegExp(`^NetworkSettings\\.Networks\\.\\w+\\.(${field})$`);

/** Returns a condition: the command that created the observed container matches `option`. */
function createdWith(option: RegExp): NonNullable<Rule["unless"]> {
  return (_, history) => {
    const commands = history.split("\n");
    const name = /^docker (exec|container inspect) side\b/.test(commands.at(-1) ?? "")
      ? "side"
      : "(one|web)";
    return commands.some(
      (command) =>
        new RegExp(`--name ${name} |^docker service update`).test(command) && option.test(command),
    );
  };
}

/** Returns true if the scenario requested slave propagation on the mount that differs. */
function asksForSlave({ key }: Difference, history: string): boolean {
  return new RegExp(`[:=]${key.replace("mounts ", "")}/?[:,]\\S*slave`).test(history);
}

/** Behavior that Docker itself changed after 20.10. */
const newerDocker: readonly Intended[] = [
  {
    difference:
      "Responses have the fields of API 1.42 to 1.52, and lack those that these versions removed.",
    reason: "dockerd 20.10 serves API 1.41.",
    rules: [
      { key: endpoint("GwPriority|DNSNames"), dockerd: absent },
      { key: "EnableIPv4", shoal: "true", dockerd: absent },
      { key: /^HostConfig\.KernelMemory(TCP)?$/, shoal: absent, dockerd: "0" },
    ],
  },
  {
    difference:
      "`Aliases` of an endpoint holds only the aliases that were given. The short ID and the host name are in `DNSNames`.",
    reason: asDocker28,
    rules: [
      {
        key: endpoint("Aliases"),
        equalWithout: /null|,?"(<[\w-]+-short>|box[\w.]*|renamed|web-node)"|[[\]]/g,
      },
    ],
  },
  {
    difference:
      "Inspect shows defaults by name: `NetworkMode` is `bridge`, a task's restart policy is `no`, and a subnet has its gateway.",
    reason: asDocker28,
    rules: [
      { key: "HostConfig.NetworkMode", shoal: '"bridge"', dockerd: '"default"' },
      { key: "HostConfig.RestartPolicy.Name", shoal: '"no"', dockerd: '""', history: inService },
      { key: "IPAM.Config.0.Gateway", shoal: /\.1"$/, dockerd: absent },
    ],
  },
  {
    difference: "`/proc/interrupts` and `/sys/devices/virtual/powercap` are masked.",
    reason: asDocker28,
    rules: [
      {
        key: "HostConfig.MaskedPaths",
        equalWithout: /,"(\/proc\/interrupts|\/sys\/devices\/virtual\/powercap)"/g,
      },
      { key: /^mounts (\/proc\/interrupts|\/sys\/devices\/virtual\/powercap)$/, dockerd: absent },
    ],
  },
  {
    difference: "`/etc/hosts` has `fe00::` and `ff00::` instead of `fe00::0` and `ff00::0`.",
    reason: asDocker28,
    rules: [{ key: /^hosts ip6-(localnet|mcastprefix)$/, equalWithout: /0$/ }],
  },
  {
    difference: "A container on an internal network has no default route.",
    reason: asDocker28,
    rules: [{ key: "network route default", shoal: absent, history: onInternal }],
  },
  {
    difference:
      "A privileged container also gets `CAP_PERFMON`, `CAP_BPF` and `CAP_CHECKPOINT_RESTORE`.",
    reason: asDocker28,
    rules: [{ key: "process CapBnd", equalWithout: /^00000(1f|03)f/, command: /--privileged/ }],
  },
  {
    difference:
      "An exec whose program or working directory does not exist exits with 127 instead of 126.",
    reason: asDocker28,
    rules: [
      {
        key: "exit",
        shoal: "127",
        dockerd: "126",
        command: /docker exec .*( missing$|--workdir \/current)/,
      },
    ],
  },
  {
    difference: "`docker cp -a` looks up the container's user in the container, not on the host.",
    reason: asDocker28,
    rules: [
      {
        key: "exit",
        shoal: /^[01]/,
        dockerd: "1 <error: unable to find entry>",
        command: /^docker cp (-a|--archive) /,
      },
    ],
  },
  {
    difference: "`docker cp` works if a file is mounted inside a read-only mount.",
    reason: asDocker28,
    rules: [
      {
        key: "exit",
        dockerd: "1 <error: read-only>",
        command: /^docker cp /,
        history: /^(?=.*[:=]\/app[:,](\S*,)?(ro|readonly)).*[:=]\/app\/config/m,
      },
    ],
  },
  {
    difference:
      "After `docker network disconnect`, `/etc/hosts` has the container's remaining addresses.",
    reason: asDocker28,
    rules: [{ key: /^hosts (<one-short>|box[\w.]*)$/, history: /network disconnect/ }],
  },
  {
    difference: "`host-gateway` in `/etc/hosts` is always an address.",
    reason: "dockerd 20.10 can write `<nil>`, which no program can use.",
    rules: [{ key: /^hosts /, dockerd: /<nil>/, history: /host-gateway/ }],
  },
  {
    difference: "The link variable `ALIAS_PORT` prefers a TCP port to a lower UDP port.",
    reason: asDocker28,
    rules: [{ key: "env PEER_PORT", shoal: /^tcp:/, dockerd: /^udp:/ }],
  },
  {
    difference: "An exec with an unknown user is refused when it is created.",
    reason: asDocker28,
    rules: [
      {
        key: "exit",
        shoal: /^1 <error: unable to find (user|group)>$/,
        dockerd: "126",
        command: /docker exec /,
      },
    ],
  },
  {
    difference:
      "Connecting a stopped container to one of its networks again replaces the endpoint's settings.",
    reason: asDocker28,
    rules: [
      {
        key: /^NetworkSettings\.Networks\.back\.(IPAMConfig|Aliases)/,
        history:
          /network connect[\s\S]*docker (stop|kill)[\s\S]*network connect|docker create --name one[\s\S]*network connect[\s\S]*network connect/,
      },
    ],
  },
  {
    difference: "Health checks run every 5 seconds during the start period.",
    reason: asDocker28,
    rules: [{ key: /^State\.Health\.Log/, history: /--health-start-period/ }],
  },
  {
    difference: "The `mode` option of a tmpfs also applies if the directory already exists.",
    reason: asDocker28,
    rules: [
      {
        key: /^files \/(run|mnt\/a|mnt\/a\/b|opt\/x|var\/cache)$/,
        shoal: /^directory (177[07]|755) /,
        equalWithout: /^directory \d+/,
        history: /tmpfs\S*( \S+)?mode=/,
      },
    ],
  },
  {
    difference:
      "An invalid `--ipc` mode or `--tmpfs` option is refused when the container is created, not when it starts. A refused create leaves no volume.",
    reason: "A refused request changes nothing. Docker 28 does the same for `--ipc`.",
    rules: [
      {
        key: "exit",
        shoal: /^(1|125) <error/,
        dockerd: "0",
        command: /^docker create .*(--ipc bogus|--tmpfs \S+:bogus)/,
      },
      { key: "line db", shoal: absent, command: /^docker volume ls/, history: /-v db:\/twice/ },
      { key: "stdout", shoal: "", dockerd: "<one>\n", command: /--ipc bogus|--tmpfs \S+:bogus/ },
      {
        key: "exit",
        shoal: "1 <error: no such container>",
        dockerd: "0",
        history: /--ipc bogus|--tmpfs \S+:bogus/,
      },
    ],
  },
  {
    difference:
      "The soft limit of open files is 1024 unless `--ulimit` or `default-ulimits` sets it.",
    reason: "dockerd 20.10 passes on its own limit. Docker 29 also starts containers with 1024.",
    rules: [
      {
        key: /^(limits|init) Max open files$/,
        shoal: /^1024 /,
        equalWithout: /^\d+/,
        unless: createdWith(/nofile=/),
      },
    ],
  },
];

/** Consequences of Shoal's own runtime and storage. */
const ownRuntime: readonly Intended[] = [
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
    difference: "A commit has the mount point of the API socket with mode 644 instead of 755.",
    reason: "The file is empty, and nothing can run it.",
    rules: [{ key: /^files \/(var\/)?run\/docker\.sock$/, equalWithout: / (644|755) / }],
  },
  {
    difference: "`Runtime` is `shoal-core`, and `GraphDriver` has other paths and no `LowerDir`.",
    reason: "Shoal has its own runtime and data layout.",
    rules: [
      { key: "HostConfig.Runtime", shoal: '"shoal-core"', dockerd: '"runc"' },
      { key: /^GraphDriver\.Data\.(Lower|Upper|Work|Merged)Dir$/ },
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
        key: /^mounts \/(proc\/(acpi|asound|kcore|keys|latency_stats|sched_debug|scsi|timer_list|timer_stats)|sys\/firmware)$/,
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
    reason: "Shoal sets no SELinux labels, and reports only a profile that it applied.",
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
      "Inspect shows resolved values: file paths, network IDs and a shared host name before the first start, the assigned host port of a task, exposed ports on an internal network, the health status from before a pause, and `null` for empty endpoint options. `SandboxID` and `SandboxKey` are set exactly while the container runs.",
    reason:
      "Shoal stores the resolved container, not the request. The sandbox is the running container's network namespace.",
    rules: [
      {
        key: /^(ResolvConf|Hostname|Hosts|Log)Path$/,
        shoal: /^"<data-root>\/containers\//,
        dockerd: '""',
      },
      { key: endpoint("NetworkID"), shoal: /^"<network-/, dockerd: '""' },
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
        history: /--health-start-period[\s\S]*docker (commit|pause)/,
      },
      { key: "Config.Hostname", dockerd: '"<side-short>"', history: /--network container:/ },
      {
        key: /^HostConfig\.PortBindings\..*HostPort$/,
        shoal: '"<port>"',
        dockerd: '""',
        history: inService,
      },
      {
        key: endpoint("IPAMConfig|DriverOpts"),
        shoal: "null",
        dockerd: "{}",
        history: /network connect/,
      },
    ],
  },
];

/** Consequences of Shoal's own network stack. */
const ownNetworks: readonly Intended[] = [
  {
    difference:
      "A container on `none` can be connected to another network, a service can have a read-only anonymous volume, `--volumes-from` accepts a container with a tmpfs mount, and `docker update --memory` does not need `--memory-swap` if swap is unset or unlimited.",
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
        key: "state",
        shoal: "stable",
        dockerd: "task failed",
        command:
          /--mount type=volume,(dst|target|destination)=[^, ]+,(ro|readonly|readonly=true)[, ]/,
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
    ],
  },
  {
    difference: "A port is published on `::` only if the container has an IPv6 address.",
    reason: "Shoal has no userland proxy that would translate IPv6 to IPv4.",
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
    difference: "Inspect shows a `Gateway` for overlay networks, although no route uses it.",
    reason: "The network's gateway address is reserved, and earlier releases reported it.",
    rules: [{ key: /^NetworkSettings\.Networks\.(mesh|ingress)\.Gateway$/, dockerd: '""' }],
  },
];

export const intended: readonly Intended[] = [...newerDocker, ...ownRuntime, ...ownNetworks];
