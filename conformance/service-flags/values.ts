/**
 * The values that the generator draws for each flag of `service create` and `service update`. They
 * overlap with the existing services of services.ts, so that additions collide and removals match.
 */

export interface Values {
  /** Values in the flag's syntax. A command may still be refused for what they mean. */
  readonly valid: readonly string[];
  readonly invalid?: readonly string[];
}

const bool: Values = {
  valid: ["true", "false", "1", "0", "T", "False"],
  invalid: ["yes", "tRue", ""],
};
const enabled: Values = { valid: ["true", "1"] };
const unsigned: Values = {
  valid: ["0", "1", "3", "25", "010", "0x10", "0b11", "0o17", "1_000"],
  invalid: ["-1", "+1", "1.5", "08", "1__0", "x", "", "18446744073709551616"],
};
const signed: Values = {
  valid: ["0", "5", "-1", "+7", "-500", "010", "-0x10"],
  invalid: ["1.0", "--1", "ten", "", "9223372036854775808"],
};
const duration: Values = {
  valid: [
    "0",
    "-0",
    "0s",
    "5s",
    "1m30s",
    "1.5h",
    ".5s",
    "1.s",
    "250ms",
    "10us",
    "3µs",
    "7ns",
    "1.9ns",
    "+2s",
    "-3s",
  ],
  invalid: ["5", "1d", "s", "1m5", "1 s", "", "-"],
};
const ratio: Values = {
  valid: ["0", "1", "0.5", ".25", "1e-1", "0.123456789", "-0.1", "2."],
  invalid: ["half", "50%", "1e99", ""],
};
const cpus: Values = {
  valid: ["0", "1", "0.5", ".25", "2.", "1/4", "5e-1", "1.000000001", "+2", "-1"],
  invalid: ["1/3", "0.0000000001", "1/0", "two", "500m", ""],
};
const bytes: Values = {
  valid: [
    "0",
    "1024",
    "64m",
    "64M",
    "1.5g",
    "2GiB",
    "512kb",
    "10 MB",
    "100b",
    ".5t",
    "1e3k",
    "+4m",
  ],
  invalid: ["-1", "m", "5x", "5mbb", "1megabyte", "1..5m", ""],
};
const commandLine: Values = {
  valid: ["/bin/sh", "sh -c 'echo a b'", 'a "b c" d\\ e', "--flag", "a # comment", "''", " ", ""],
  invalid: ["sh -c 'open", "a\\"],
};
const capabilities: Values = {
  valid: ["NET_ADMIN", "net_raw", "CAP_SYS_TIME", "cap_chown", " kill ", "ALL", "all", "RESET"],
};
const order: Values = { valid: ["start-first", "stop-first", "sideways", ""] };
const failureAction: Values = { valid: ["pause", "continue", "rollback", ""] };
const label: Values = {
  valid: ["a=1", "a=2", "b", "c=", "d=x=y", "tier=a b", " e=1", "com.example/é=ü"],
  invalid: ["=x", "a b=c", ""],
};
const labelKey: Values = { valid: ["a", "b", "tier", "a=1", "absent", ""] };
const variable: Values = {
  valid: ["A=1", "A=2", "B=", "C=x=y", "D=a b", "CALLER", "CALLER_EMPTY", "UNSET", "toString"],
  invalid: ["=x", ""],
};
const constraint: Values = {
  valid: ["node.role==manager", "node.role == worker", "node.labels.zone!=b", "engine.labels.a==1"],
};
const preference: Values = {
  valid: ["spread=node.labels.zone", "spread=node.labels.rack", "spread= node.labels.a", "spread="],
  invalid: ["spread", "=a", "pack=node.labels.zone", " spread=a"],
};
const nameServer: Values = {
  valid: [
    "192.0.2.53",
    "192.0.2.1",
    " 192.0.2.9",
    "2001:DB8:0::53",
    "::ffff:192.0.2.7",
    "64:ff9b::192.0.2.7",
  ],
  invalid: ["ns.example", "192.0.2", "192.0.2.01", "192.0.2.1:53", "fe80::1%eth0", ""],
};
const searchDomain: Values = {
  valid: ["example.test", "corp", "b.example.test.", ".", " a-b.test "],
  invalid: ["123", "-a.test", "a..test", "a_b.test", ""],
};
const dnsOption: Values = { valid: ["ndots:2", "timeout:1", "rotate"] };
const group: Values = { valid: ["audio", "video", "1000", "adm"] };
const host: Values = {
  valid: [
    "db:192.0.2.5",
    "db=192.0.2.6",
    "v6:2001:db8::1",
    "v6=[2001:db8::2]",
    "v6:[::1]",
    "gw:host-gateway",
  ],
  invalid: ["db", ":192.0.2.5", "db:name", "a:b=192.0.2.5", "db:", "gw:[host-gateway]"],
};
const sysctl: Values = {
  valid: ["net.core.somaxconn=1024", "net.core.somaxconn=1", "kernel.sem=1 2 3 4", "a.b"],
};
const ulimit: Values = {
  valid: ["nofile=1024:2048", "nofile=512", "nproc=10", "memlock=-1", "core=0:-1", "stack=+8"],
  invalid: [
    "nofile",
    "files=1",
    "as=1",
    "nofile=2:1",
    "nofile=-1:5",
    "nofile=a",
    "nofile=1:",
    "nofile=1:2:3",
  ],
};
const genericResource: Values = {
  valid: ["gpu=1", "gpu=2", "ssd=0", " fpga = 3 ", "gpu=UUID1", "gpu=-1", "a=b=c"],
  invalid: ["gpu", ""],
};
const port: Values = {
  valid: [
    "80",
    "8080:80",
    "8081:80",
    "8080:80/tcp",
    "53/udp",
    "53:53",
    "53:53/UDP",
    "9/sctp",
    "80/",
    ":80",
    "0:80",
    "::80",
    "80-82",
    "8080-8082:80-82/udp",
    "8080-8082:80",
    "target=80",
    "published=8080,target=80",
    "target=53,protocol=udp,published=53",
    "mode=host,target=80,published=8080",
    "mode=host,target=90",
    "TARGET=80,Mode=Ingress,protocol=TCP",
    '"target=80",published=0',
  ],
  invalid: [
    "",
    "http",
    "8080:",
    "70000",
    "x:80",
    "82-80",
    "8080:80-82",
    "8080-8081:80-82",
    "80/icmp",
    "127.0.0.1:8080:80",
    "[::1]:8080:80",
    "name:8080:80",
    "published=8080",
    "target=x",
    "target=70000",
    "target=80,published=80-81",
    "target=80,mode=both",
    "target=80,protocol=icmp",
    "target=80,name=web",
    "target=80,host",
    "target=",
    'target=8"0',
  ],
};
const mount: Values = {
  valid: [
    "target=/data",
    "type=volume,source=v1,target=/data",
    "src=v2,dst=/data,ro",
    "SRC=v1,Destination=/a,readonly=false",
    "src=v3,dst=/v,ro=1,volume-nocopy",
    "src=v3,dst=/v,volume-nocopy=0",
    "src=v3,dst=/v,volume-subpath=a/b",
    "src=v4,dst=/l,volume-label=a=1,volume-label=b,volume-label==c",
    'src=nfs,dst=/n,volume-driver=local,volume-opt=type=nfs,"volume-opt=o=addr=192.0.2.4,rw"',
    'dst=/q,"volume-label=a=""b"""',
    "type=bind,src=/srv,dst=/srv",
    "type=BIND,src=./here,dst=/h,consistency=Cached",
    "type=bind,src=/a,dst=/b,bind-propagation=RShared",
    "type=bind,src=/a,dst=/b,bind-recursive=enabled",
    "type=bind,src=/a,dst=/b,bind-recursive=disabled",
    "type=bind,src=/a,dst=/b,bind-recursive=writable,ro",
    "type=bind,src=/a,dst=/b,bind-recursive=readonly,ro,bind-propagation=rprivate",
    "type=bind,src=/a,dst=/b,bind-nonrecursive",
    "type=bind,src=/a,dst=/b,bind-create-src",
    "dst=/t,ro=True",
    "type=tmpfs,dst=/tmp",
    "type=tmpfs,dst=/tmp,tmpfs-size=64m,tmpfs-mode=1777",
    "type=tmpfs,dst=/z,tmpfs-size=0",
    "type=image,src=busybox,dst=/i,image-subpath=bin",
    "type=cluster,src=c,dst=/c",
  ],
  invalid: [
    "",
    "/a:/b",
    "src=v1",
    "type=,dst=/a",
    "dst=/a,size=1",
    "dst=/a, ro",
    "dst=/a,",
    "dst=/a,ro=yes",
    "dst=/a,volume-nocopy=no",
    "dst=/a,bind-propagation=shared",
    "type=bind,dst=/a,volume-nocopy",
    "dst=/a,tmpfs-size=1m",
    "dst=/a,image-subpath=b",
    "type=tmpfs,dst=/a,tmpfs-size=big",
    "type=tmpfs,dst=/a,tmpfs-mode=999",
    "type=bind,dst=/a,bind-recursive=no",
    "type=bind,dst=/a,bind-recursive=writable",
    "type=bind,dst=/a,bind-recursive=readonly",
    "type=bind,dst=/a,bind-recursive=readonly,ro",
    'dst="/a"',
    '"dst=/a',
    '"dst=/a"b',
  ],
};
const network: Values = {
  valid: [
    "front",
    "back",
    "Mixed",
    "idofthebacknetwork",
    "absent",
    "name=front",
    "name=Mixed",
    "name=back,alias=a,alias=B",
    "alias=c, name = front",
    "name=back,driver-opt=K=V,driver-opt=l=m=n",
    'name=back,"driver-opt=k=a,b"',
    "name=front,ip=10.0.0.9",
    "name=front,gw-priority=1",
  ],
  invalid: ["alias=a", "name=front,weight=1", "name=front,alias", "name=front,driver-opt=k"],
};
const file: Values = {
  valid: [
    "key",
    "cert",
    "absent",
    "source=key",
    "src=key,target=/etc/key",
    "source=cert,target=key",
    "Source=cert,UID=1,gid=2,mode=0400",
    "src=key,target=k,mode=288",
    "src=key,target=z,mode=0",
    '"src=cert","target=a,b"',
  ],
  invalid: [
    "",
    "target=a",
    "key,target=a",
    "src=key,Owner=1",
    "src=key,mode=0999",
    "src=key,mode=rw",
  ],
};
const fileName: Values = { valid: ["key", "cert", "absent", "source=key"] };

export const images: readonly string[] = [
  "busybox",
  "busybox:2",
  "library/busybox",
  "docker.io/library/busybox:2",
  "index.docker.io/team/app",
  "registry.test:5000/app",
  "absent",
  "Invalid",
  `busybox@sha256:${"b".repeat(64)}`,
  `busybox:2@sha256:${"b".repeat(64)}`,
  `sha256:${"c".repeat(64)}`,
  "c".repeat(64),
];

/** The contents of the files that `--env-file` reads, by name. */
export const envFiles: Readonly<Record<string, string>> = {
  "plain.env": "A=file\nE=1\n",
  "odd.env": '\ufeff# comment\r\n\n  F="quoted" \r\nCALLER\nUNSET\nG=\nE=2',
  "space.env": "A B=1\n",
  "unnamed.env": "=1\n",
};

/** The environment of both commands, which supplies the value for `--env NAME`. */
export const callerEnv: Readonly<Record<string, string>> = { CALLER: "mine", CALLER_EMPTY: "" };

const shared: Readonly<Record<string, Values>> = {
  "cap-add": capabilities,
  "cap-drop": capabilities,
  "credential-spec": { valid: ["", "file://spec.json"] },
  // The commands never wait for the service, so `--detach` is always set.
  detach: enabled,
  "endpoint-mode": { valid: ["vip", "dnsrr", "DNSRR", ""] },
  entrypoint: commandLine,
  "health-cmd": { valid: ["true", "wget -q localhost || exit 1", ""] },
  "health-interval": duration,
  "health-retries": signed,
  "health-start-interval": duration,
  "health-start-period": duration,
  "health-timeout": duration,
  hostname: { valid: ["h", "{{.Node.Hostname}}", ""] },
  init: bool,
  isolation: { valid: ["default", "process", ""] },
  "limit-cpu": cpus,
  "limit-memory": bytes,
  "limit-pids": signed,
  "log-driver": { valid: ["json-file", "local", "none", ""] },
  "log-opt": {
    valid: ["max-size=1m", "max-size=2m", "tag={{.Name}}", "labels", "CALLER"],
    invalid: ["=1"],
  },
  "max-concurrent": unsigned,
  "no-healthcheck": bool,
  "no-resolve-image": bool,
  "oom-score-adj": signed,
  quiet: bool,
  "read-only": bool,
  replicas: unsigned,
  "replicas-max-per-node": unsigned,
  "reserve-cpu": cpus,
  "reserve-memory": bytes,
  "restart-condition": { valid: ["none", "on-failure", "any", "Always", ""] },
  "restart-delay": duration,
  "restart-max-attempts": unsigned,
  "restart-window": duration,
  "rollback-delay": duration,
  "rollback-failure-action": failureAction,
  "rollback-max-failure-ratio": ratio,
  "rollback-monitor": duration,
  "rollback-order": order,
  "rollback-parallelism": unsigned,
  "stop-grace-period": duration,
  "stop-signal": { valid: ["SIGINT", "9", ""] },
  tty: bool,
  "update-delay": duration,
  "update-failure-action": failureAction,
  "update-max-failure-ratio": ratio,
  "update-monitor": duration,
  "update-order": order,
  "update-parallelism": unsigned,
  user: { valid: ["app", "1000:1000", "-1", ""] },
  "with-registry-auth": bool,
  workdir: { valid: ["/srv", "relative dir", "=", ""] },
};

/** The flags that are `--NAME` on creation, and `--NAME-add` and `--NAME-rm` in an update. */
const lists: Readonly<Record<string, readonly [added: Values, removed: Values]>> = {
  config: [file, fileName],
  constraint: [constraint, constraint],
  "container-label": [label, labelKey],
  dns: [nameServer, { valid: [...nameServer.valid, "2001:db8::53", "name"] }],
  "dns-option": [dnsOption, dnsOption],
  "dns-search": [searchDomain, searchDomain],
  env: [variable, { valid: ["A", "B", "A=1", "CALLER", "UNSET", "absent"] }],
  "generic-resource": [genericResource, { valid: ["gpu", "ssd", "gpu=1"] }],
  group: [group, group],
  host: [
    host,
    {
      valid: [
        "db",
        "db:192.0.2.5",
        "db:192.0.2.99",
        "db=192.0.2.5",
        "alias",
        "v6:2001:db8::1",
        "db:",
      ],
    },
  ],
  label: [label, labelKey],
  mount: [mount, { valid: ["/data", "/data/", "/srv", "/tmp", "v1", "target=/data"] }],
  network: [
    network,
    { valid: ["front", "back", "Mixed", "idofthebacknetwork", "absent", "name=front"] },
  ],
  "placement-pref": [preference, preference],
  publish: [port, port],
  secret: [file, fileName],
  sysctl: [sysctl, { valid: ["net.core.somaxconn", "net.core.somaxconn=5", "absent"] }],
  ulimit: [ulimit, { valid: ["nofile", "nofile=1", "nproc", "absent"] }],
};

export type Verb = "create" | "update";

export const flagValues: Readonly<Record<Verb, Readonly<Record<string, Values>>>> = {
  create: {
    ...shared,
    ...Object.fromEntries(Object.entries(lists).map(([name, [added]]) => [name, added])),
    "env-file": { valid: [...Object.keys(envFiles), "absent.env"] },
    mode: { valid: ["replicated", "global", "replicated-job", "global-job", "Global", ""] },
    name: { valid: ["web", "a b", ""] },
  },
  update: {
    ...shared,
    ...Object.fromEntries(
      Object.entries(lists).flatMap(([name, [added, removed]]) => [
        [`${name}-add`, added],
        [`${name}-rm`, removed],
      ]),
    ),
    args: commandLine,
    force: bool,
    image: { valid: images },
    rollback: bool,
  },
};
