/** The request fields of services, by class. */
import {
  carriedOut,
  type Group,
  health,
  logQuery,
  mebibyte,
  mount,
  nested,
  noMatch,
  type Operation,
  refused,
  second,
  ulimit,
  withoutEffect,
} from "./classes.ts";
import { type Fields, under } from "./fields.ts";

const reference = (kind: string): Fields => ({
  [`${kind}ID`]: "a",
  [`${kind}Name`]: "a",
  "File.Name": "a",
});
const file = (kind: string): Group =>
  carriedOut(
    {
      [`${kind}ID`]: "b",
      [`${kind}Name`]: "b",
      ...under("File.", { Name: "b", UID: "1", GID: "1", Mode: 0o400 }),
    },
    reference(kind),
  );
const base64 = (text: string) => Buffer.from(text).toString("base64");

const containerSpec: readonly Group[] = [
  carriedOut({
    Image: "other",
    Labels: { a: "b" },
    Command: ["a"],
    Args: ["a"],
    Hostname: "a",
    Env: ["A=b"],
    Dir: "/a",
    User: "a",
    Groups: ["a"],
    TTY: true,
    OpenStdin: true,
    ReadOnly: true,
    StopSignal: "SIGINT",
    StopGracePeriod: second,
    Hosts: ["192.0.2.1 a"],
    OomScoreAdj: 5,
    Init: true,
    Sysctls: { "net.ipv4.ip_forward": "1" },
    CapabilityAdd: ["CAP_NET_ADMIN"],
    CapabilityDrop: ["CAP_CHOWN"],
  }),
  refused("isolation", { Isolation: "hyperv" }),
  ...nested("DNSConfig.", [
    carriedOut({ Nameservers: ["192.0.2.1"], Search: ["a"], Options: ["ndots:3"] }, { Search: [] }),
  ]),
  ...nested("Privileges.", [
    carriedOut({ NoNewPrivileges: true, "Seccomp.Mode": "unconfined" }),
    carriedOut(
      { "Seccomp.Profile": base64('{"a":1}') },
      { "Seccomp.Mode": "custom", "Seccomp.Profile": base64("{}") },
    ),
    refused("CredentialSpec", under("CredentialSpec.", { Config: "a", File: "a", Registry: "a" })),
    carriedOut(
      under("SELinuxContext.", { Disable: true, User: "a", Role: "a", Type: "a", Level: "a" }),
    ),
    carriedOut({ "AppArmor.Mode": "disabled" }),
  ]),
  ...nested("Mounts[].", mount),
  ...nested("HealthCheck.", [health]),
  ...nested("Secrets[].", [file("Secret")]),
  ...nested("Configs[].", [
    file("Config"),
    refused("Runtime", { Runtime: {} }, reference("Config")),
  ]),
  ...nested("Ulimits[].", [ulimit]),
];

const network = carriedOut(
  { Target: "b", Aliases: ["a"], DriverOpts: { "com.docker.network.endpoint.ifname": "lan0" } },
  { Target: "a" },
);

const taskTemplate: readonly Group[] = [
  ...nested("ContainerSpec.", containerSpec),
  refused(
    "PluginSpec",
    under("PluginSpec.", {
      Name: "a",
      Remote: "a",
      Disabled: true,
      ...under("PluginPrivilege[].", { Name: "a", Description: "a", Value: ["a"] }),
    }),
  ),
  refused("NetworkAttachmentSpec", { "NetworkAttachmentSpec.ContainerID": "a" }),
  refused("runtime", { Runtime: "plugin" }),
  carriedOut({ ForceUpdate: 1 }),
  ...nested("Resources.Limits.", [
    carriedOut({ NanoCPUs: 5e8, MemoryBytes: 64 * mebibyte, Pids: 9 }, { Pids: 0 }),
  ]),
  ...nested("Resources.Reservations.", [
    carriedOut({ NanoCPUs: 5e8, MemoryBytes: 64 * mebibyte }, { NanoCPUs: 0 }),
    ...nested("GenericResources[].NamedResourceSpec.", [
      carriedOut({ Kind: "b", Value: "b" }, { Kind: "a", Value: "a" }),
    ]),
    ...nested("GenericResources[].DiscreteResourceSpec.", [
      carriedOut({ Kind: "b", Value: 2 }, { Kind: "a", Value: 1 }),
    ]),
  ]),
  ...nested("RestartPolicy.", [
    carriedOut(
      { Condition: "none", Delay: second, MaxAttempts: 2, Window: second },
      { Condition: "any" },
    ),
  ]),
  ...nested("Placement.", [
    carriedOut(
      {
        Constraints: ["node.role==manager"],
        "Preferences[].Spread.SpreadDescriptor": "node.labels.a",
        MaxReplicas: 2,
      },
      { MaxReplicas: 0 },
    ),
    ...nested("Platforms[].", [
      carriedOut({ Architecture: "arm64", OS: "windows" }, { OS: "linux" }),
    ]),
  ]),
  ...nested("Networks[].", [network]),
  ...nested("LogDriver.", [
    carriedOut({ Name: "local", Options: { "max-size": "1m" } }, { Name: "json-file" }),
  ]),
];

const updateConfig = carriedOut(
  {
    Parallelism: 2,
    Delay: second,
    FailureAction: "continue",
    Monitor: second,
    MaxFailureRatio: 0.5,
    Order: "start-first",
  },
  { Parallelism: 1 },
);

const spec: readonly Group[] = [
  carriedOut({
    Name: "b",
    Labels: { a: "b" },
    "header:X-Registry-Auth": base64('{"username":"a","password":"b"}'),
  }),
  ...nested("TaskTemplate.", taskTemplate),
  ...nested("Mode.", [
    carriedOut({ "Replicated.Replicas": 2, Global: {}, GlobalJob: {} }),
    ...nested("ReplicatedJob.", [
      carriedOut({ MaxConcurrent: 2, TotalCompletions: 5 }, { TotalCompletions: 3 }),
    ]),
  ]),
  ...nested("UpdateConfig.", [updateConfig]),
  ...nested("RollbackConfig.", [updateConfig]),
  ...nested("Networks[].", [network]),
  carriedOut({ "EndpointSpec.Mode": "dnsrr" }),
  ...nested("EndpointSpec.Ports[].", [
    carriedOut(
      { Protocol: "udp", TargetPort: 81, PublishedPort: 81, PublishMode: "host" },
      { TargetPort: 80 },
    ),
    withoutEffect({ Name: "a" }, { TargetPort: 80 }, "Ports.Name"),
  ]),
];
const base = { Name: "a", "TaskTemplate.ContainerSpec.Image": "busybox" };

export const serviceOperations: Readonly<Record<string, Operation>> = {
  ServiceList: { request: "GET /services", groups: [carriedOut({ ...noMatch, "?status": 1 })] },
  ServiceCreate: { request: "POST /services/create", base, groups: spec },
  ServiceInspect: {
    request: "GET /services/everywhere",
    groups: [carriedOut({ "?insertDefaults": 1 })],
  },
  ServiceUpdate: {
    request: "POST /services/web/update",
    base: { ...base, "?version": 1 },
    groups: [
      ...spec,
      carriedOut({ "?version": 2, "?registryAuthFrom": "previous-spec", "?rollback": "previous" }),
    ],
  },
  ServiceLogs: {
    request: "GET /services/web/logs",
    groups: [...logQuery, carriedOut({ "?details": 1 }, { "?stdout": 1 })],
  },
};
