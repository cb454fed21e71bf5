/** Differences from dockerd 20.10 in which Shoal behaves as Docker 29 does. They fail a run against Docker 29. */
import { endpoint, inService, onInternal } from "./conditions.ts";
import { absent, type Intended } from "./rules.ts";

const asDocker29 = "Docker 29 does the same.";
const bindsUnexposedPort = /^(?!.*"ExposedPorts":\{"80).*"PortBindings":\{"80/m;
const readOnlyAnonymous =
  /--mount type=volume,(dst|target|destination)=[^, ]+,(ro|readonly|readonly=true)[, ]/;

export const olderDockerd: readonly Intended[] = [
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
    reason: asDocker29,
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
    reason: asDocker29,
    rules: [
      { key: "HostConfig.NetworkMode", shoal: '"bridge"', dockerd: '"default"' },
      { key: "HostConfig.RestartPolicy.Name", shoal: '"no"', dockerd: '""', history: inService },
      { key: "IPAM.Config.0.Gateway", shoal: /\.1"$/, dockerd: absent },
    ],
  },
  {
    difference: "`/proc/interrupts` and `/sys/devices/virtual/powercap` are masked.",
    reason: asDocker29,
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
    reason: asDocker29,
    rules: [{ key: /^hosts ip6-(localnet|mcastprefix)$/, equalWithout: /0$/ }],
  },
  {
    difference: "A container on an internal network has no default route.",
    reason: asDocker29,
    rules: [{ key: "network route default", shoal: absent, history: onInternal }],
  },
  {
    difference:
      "A privileged container also gets `CAP_PERFMON`, `CAP_BPF` and `CAP_CHECKPOINT_RESTORE`.",
    reason: asDocker29,
    rules: [{ key: "process CapBnd", equalWithout: /^00000(1f|03)f/, command: /--privileged/ }],
  },
  {
    difference:
      "An exec whose program or working directory does not exist exits with 127 instead of 126.",
    reason: asDocker29,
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
    reason: asDocker29,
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
    reason: asDocker29,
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
    reason: asDocker29,
    rules: [{ key: /^hosts (<one-short>|box[\w.]*)$/, history: /network disconnect/ }],
  },
  {
    difference: "`host-gateway` in `/etc/hosts` is always an address.",
    reason: "dockerd 20.10 can write `<nil>`, which no program can use.",
    rules: [{ key: /^hosts /, dockerd: /<nil>/, history: /host-gateway/ }],
  },
  {
    difference: "The link variable `ALIAS_PORT` prefers a TCP port to a lower UDP port.",
    reason: "Docker 28 does the same, and Docker 29 sets no link variables.",
    rules: [{ key: "env PEER_PORT", shoal: /^tcp:/, dockerd: /^udp:/ }],
  },
  {
    difference: "An exec with an unknown user is refused when it is created.",
    reason: asDocker29,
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
    reason: asDocker29,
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
    reason: asDocker29,
    rules: [{ key: /^State\.Health\.Log/, history: /--health-start-period/ }],
  },
  {
    difference: "The `mode` option of a tmpfs also applies if the directory already exists.",
    reason: asDocker29,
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
    difference: "An invalid `--ipc` mode is refused when the container is created.",
    reason: asDocker29,
    rules: [
      {
        key: "exit",
        shoal: /^(1|125) <error/,
        dockerd: "0",
        command: /^docker create .*--ipc bogus/,
      },
      { key: "stdout", shoal: "", dockerd: "<one>\n", command: /--ipc bogus/ },
      { key: "exit", shoal: "1 <error: no such container>", dockerd: "0", history: /--ipc bogus/ },
    ],
  },
  {
    difference: "A file that is created as a mount point has mode 644 instead of 755.",
    reason: asDocker29,
    rules: [
      { key: /^(files|scratch) /, shoal: /^regular empty file 644 /, equalWithout: / (644|755) / },
    ],
  },
  {
    difference: "An anonymous volume can be read-only.",
    reason: asDocker29,
    rules: [
      { key: "state", shoal: "stable", dockerd: "task failed", command: readOnlyAnonymous },
      { key: "exit", dockerd: /^(1|125) <error: >$/, command: readOnlyAnonymous },
    ],
  },
  {
    difference: "Inspect shows no `Gateway` on an internal network.",
    reason: asDocker29,
    rules: [{ key: endpoint("Gateway"), shoal: '""', history: onInternal }],
  },
  {
    difference: "A port in `PortBindings` is published even if `ExposedPorts` does not list it.",
    reason: asDocker29,
    rules: [
      { key: /^NetworkSettings\.Ports\.80\/tcp\./, dockerd: absent, history: bindsUnexposedPort },
      { key: "NetworkSettings.Ports", dockerd: "{}", history: bindsUnexposedPort },
    ],
  },
  {
    difference:
      "Unset port bindings, restart policies, warnings and errors have another empty value.",
    reason: asDocker29,
    rules: [
      { key: "HostConfig.PortBindings", shoal: "{}", dockerd: "null" },
      { key: "HostConfig.RestartPolicy.Name", shoal: '"no"', dockerd: '""', history: /api\.sh/ },
      { key: "Warnings", shoal: "null", dockerd: absent },
      { key: "Error", shoal: absent, dockerd: "null", command: /\/wait"/ },
    ],
  },
];
