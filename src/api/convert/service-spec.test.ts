/**
 * Tests that every option that the Docker CLI sends is either preserved or explicitly rejected.
 * Uses request bodies recorded from Docker 28.2.2 and one spec with all supported options.
 */
import { expect, test } from "vitest";
import { ShoalError } from "../../lib/errors.ts";
import { hasEngineApi, loadRecording, skipReasonSuffix } from "../testing/shared.ts";
import { isSet } from "./go-json-reader.ts";
import { readServiceSpec, writeServiceSpec } from "./service-spec.ts";

type Json = Record<string, unknown>;
const everything = {
  Name: "web",
  Labels: { a: "b" },
  TaskTemplate: {
    ContainerSpec: {
      Image: "busybox:1",
      Labels: { c: "d" },
      Command: ["sh"],
      Args: ["-c", "sleep 1"],
      Hostname: "h",
      Env: ["A=b"],
      Dir: "/tmp",
      User: "1:2",
      Groups: ["3"],
      Privileges: {
        NoNewPrivileges: true,
        Seccomp: { Mode: "custom", Profile: "e30=" },
      },
      TTY: true,
      OpenStdin: true,
      StopSignal: "SIGINT",
      ReadOnly: true,
      Mounts: [
        {
          Type: "bind",
          Source: "/srv",
          Target: "/srv",
          ReadOnly: true,
          BindOptions: { Propagation: "rslave", NonRecursive: true, CreateMountpoint: true },
        },
        {
          Type: "volume",
          Source: "data",
          Target: "/data",
          VolumeOptions: {
            NoCopy: true,
            Labels: { a: "b" },
            Subpath: "x",
            DriverConfig: { Name: "local", Options: { type: "tmpfs" } },
          },
        },
        { Type: "tmpfs", Target: "/tmp", TmpfsOptions: { SizeBytes: 1024, Mode: 511 } },
      ],
      Hosts: ["1.2.3.4 x"],
      Secrets: [
        { File: { Name: "s", UID: "0", GID: "5", Mode: 0o440 }, SecretID: "i", SecretName: "n" },
      ],
      Configs: [
        { File: { Name: "/c", UID: "0", GID: "0", Mode: 0 }, ConfigID: "j", ConfigName: "m" },
      ],
      Healthcheck: {
        Test: ["CMD", "true"],
        Interval: 1,
        Timeout: 2,
        StartPeriod: 3,
        StartInterval: 4,
        Retries: 5,
      },
      Sysctls: { "net.core.somaxconn": "1" },
      CapabilityAdd: ["CAP_NET_ADMIN"],
      CapabilityDrop: ["CAP_CHOWN"],
      Ulimits: [{ Name: "nofile", Hard: 20, Soft: 10 }],
      OomScoreAdj: 5,
      Init: true,
      StopGracePeriod: 0,
      DNSConfig: { Nameservers: ["8.8.8.8"], Search: ["x"], Options: ["ndots:1"] },
      Isolation: "default",
    },
    Resources: {
      Limits: { NanoCPUs: 5e8, MemoryBytes: 52428800, Pids: 10 },
      Reservations: {
        NanoCPUs: 1e8,
        MemoryBytes: 4194304,
        GenericResources: [{ DiscreteResourceSpec: { Kind: "gpu", Value: 2 } }],
      },
    },
    RestartPolicy: { Condition: "on-failure", Delay: 0, MaxAttempts: 0, Window: 5 },
    Placement: {
      Constraints: ["node.role==manager"],
      Preferences: [{ Spread: { SpreadDescriptor: "node.labels.zone" } }],
      MaxReplicas: 2,
      Platforms: [{ Architecture: "amd64", OS: "linux" }, { OS: "linux" }],
    },
    Networks: [{ Target: "n1", Aliases: ["www"] }, { Target: "n2" }],
    LogDriver: { Name: "json-file", Options: { "max-size": "1m" } },
    ForceUpdate: 3,
    Runtime: "container",
  },
  Mode: { Replicated: { Replicas: 0 } },
  UpdateConfig: {
    Parallelism: 0,
    Delay: 5,
    FailureAction: "rollback",
    Monitor: 7,
    MaxFailureRatio: 0.5,
    Order: "start-first",
  },
  RollbackConfig: {
    Parallelism: 2,
    FailureAction: "continue",
    Monitor: 8,
    MaxFailureRatio: 0,
    Order: "stop-first",
  },
  EndpointSpec: {
    Mode: "vip",
    Ports: [
      { Name: "web", Protocol: "tcp", TargetPort: 80, PublishedPort: 8080, PublishMode: "ingress" },
      { Protocol: "udp", TargetPort: 53, PublishMode: "host" },
    ],
  },
};

test("a spec with every option round-trips unchanged", () => {
  expect(writeServiceSpec(readServiceSpec(everything, "service create"), false)).toEqual(
    everything,
  );
});

test("field names are case-insensitive, as in Go", () => {
  const spec = readServiceSpec(
    { name: "x", tasktemplate: { containerspec: { IMAGE: "a" } } },
    "service create",
  );
  expect(spec).toMatchObject({ name: "x", task: { container: { image: "a" } } });
});

test("fills unset fields with defaults only on request", () => {
  const spec = readServiceSpec(
    { TaskTemplate: { ContainerSpec: { Image: "a" } } },
    "service create",
  );
  const config = {
    Parallelism: 1,
    FailureAction: "pause",
    Monitor: 5_000_000_000,
    MaxFailureRatio: 0,
    Order: "stop-first",
  };
  expect(writeServiceSpec(spec, true)).toEqual({
    Name: "",
    Labels: {},
    TaskTemplate: {
      ContainerSpec: {
        Image: "a",
        StopGracePeriod: 10_000_000_000,
        DNSConfig: {},
        Isolation: "default",
      },
      Resources: {},
      RestartPolicy: { Condition: "any", Delay: 5_000_000_000, MaxAttempts: 0 },
      Placement: {},
      ForceUpdate: 0,
      Runtime: "container",
    },
    Mode: { Replicated: { Replicas: 1 } },
    UpdateConfig: config,
    RollbackConfig: config,
    EndpointSpec: { Mode: "vip" },
  });
  expect(writeServiceSpec(spec, false)).not.toHaveProperty("UpdateConfig");
});

test.each([
  [{ ReplicatedJob: {} }, { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } }],
  [
    { ReplicatedJob: { MaxConcurrent: 2 } },
    { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 2 } },
  ],
  [{ ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 5 } }, null],
  [{ GlobalJob: {} }, null],
])("applies defaults to the job mode %j", (mode, written) => {
  const spec = readServiceSpec(whole({ Mode: mode }), "service create");
  // A job has no update config. If the defaults added one, the spec would be rejected when a client
  // sends it back.
  expect(writeServiceSpec(spec, true)).toMatchObject({ Mode: written ?? mode });
  expect(writeServiceSpec(spec, true)).not.toHaveProperty("UpdateConfig");
  expect(writeServiceSpec(spec, true)).not.toHaveProperty("RollbackConfig");
});

const container = (fields: Json) => ({
  TaskTemplate: { ContainerSpec: { Image: "a", ...fields } },
});
const task = (fields: Json) => ({ TaskTemplate: { ContainerSpec: { Image: "a" }, ...fields } });
const whole = (fields: Json) => ({ ...container({}), ...fields });
const refusals: readonly (readonly [string, Json])[] = [
  ["isolation hyperv", container({ Isolation: "hyperv" })],
  ["credential specs", container({ Privileges: { CredentialSpec: { File: "x" } } })],
  ["AppArmor mode x", container({ Privileges: { AppArmor: { Mode: "x" } } })],
  ["mounts of type cluster", container({ Mounts: [{ Type: "cluster", Target: "/v" }] })],
  ["log driver awslogs", task({ LogDriver: { Name: "awslogs" } })],
  ["runtime plugin", task({ Runtime: "plugin" })],
  ["plugin tasks", task({ PluginSpec: { Name: "p" } })],
];
test.each(refusals)("rejects %s with an error that names it", (what, body) => {
  const error = errorOf(() => readServiceSpec(body, "service create"));
  expect(error.code).toBe("not-implemented");
  expect(error.message).toContain(`service create: ${what}`);
});

const wrong: readonly (readonly [string, Json])[] = [
  ['unknown field "Replicaz" in Mode.Replicated', whole({ Mode: { Replicated: { Replicaz: 1 } } })],
  ['unknown field "Imagee" in TaskTemplate.ContainerSpec', container({ Imagee: "x" })],
  ["of type []string", container({ Args: "x" })],
  ["of type string", container({ Args: [1] })],
  ["of type map[string]string", container({ Labels: ["x"] })],
  ["cannot unmarshal number 1.5", whole({ Mode: { Replicated: { Replicas: 1.5 } } })],
  ['invalid RestartCondition: "often"', task({ RestartPolicy: { Condition: "often" } })],
  ["unrecognized update failure action x", whole({ UpdateConfig: { FailureAction: "x" } })],
  ["unrecognized rollback order x", whole({ RollbackConfig: { Order: "x" } })],
  ["must specify only one service mode", whole({ Mode: { Global: {}, Replicated: {} } })],
  ["must specify only one service mode", whole({ Mode: { GlobalJob: {}, ReplicatedJob: {} } })],
  ['invalid resolution mode: "x"', whole({ EndpointSpec: { Mode: "x" } })],
  ['invalid MountType: "x"', container({ Mounts: [{ Type: "x" }] })],
  ["cannot mix TmpfsOptions", container({ Mounts: [{ TmpfsOptions: { Mode: 1 } }] })],
  ["no target provided for secret s", container({ Secrets: [{ SecretName: "s" }] })],
  ['invalid protocol "x"', whole({ EndpointSpec: { Ports: [{ Protocol: "x" }] } })],
  ["missing runtime", { TaskTemplate: {} }],
];
test.each(wrong)("rejects %s with status 400", (message, body) => {
  const error = errorOf(() => readServiceSpec(body, "service update"));
  expect(error.code).toBe("invalid");
  expect(error.message).toContain(message);
});

test("accepts zero values for unsupported options", () => {
  const body = whole({
    EndpointSpec: { Mode: "vip", Ports: null },
    Unknown: null,
    Mode: { Replicated: { Replicas: 1 }, ReplicatedJob: null },
  });
  Object.assign(body.TaskTemplate.ContainerSpec, {
    Healthcheck: null,
    Secrets: [],
    TTY: false,
    Init: false,
    Privileges: { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: false },
  });
  expect(readServiceSpec(body, "service create")).toMatchObject({
    endpointMode: "vip",
    task: { container: { init: false, noNewPrivileges: false } },
  });
});

const bodies = hasEngineApi
  ? [
      "svc-create",
      "svc-create2",
      "svc-update",
      "svc-scale",
      "svc-rollback",
      "stack-deploy",
      "stack-deploy2",
    ].flatMap((name) =>
      loadRecording(name)
        .filter(({ m, u }) => m === "POST" && u.includes("/services/"))
        .map(({ u, b }) => [name, u.replace(/\?.*/, ""), b] as const),
    )
  : [["none", "none", "{}"] as const];

test.skipIf(!hasEngineApi).each(bodies)(
  `recorded %s %s: kept whole${skipReasonSuffix}`,
  (_name, _url, text) => {
    const body = withoutEmptyValues(JSON.parse(text) as Json);
    const spec = readServiceSpec(body, "service create");
    const written = writeServiceSpec(spec, false);
    expect(readServiceSpec(written, "service update")).toEqual(spec);
    expect(written).toMatchObject(body);
  },
);

/**
 * Removes empty strings, objects and privileges from a recorded spec, because they are equivalent
 * to absent fields.
 */
function withoutEmptyValues(body: Json): Json {
  return JSON.parse(JSON.stringify(body), (key, value: unknown) =>
    value === "" || isBare(value) || (key === "Privileges" && !isSet(value)) ? undefined : value,
  ) as Json;
}

function isBare(value: unknown): boolean {
  return value !== null && typeof value === "object" && Object.keys(value).length === 0;
}

function errorOf(act: () => unknown): ShoalError {
  try {
    act();
  } catch (error) {
    if (error instanceof ShoalError) return error;
    throw error;
  }
  throw new Error("nothing was refused");
}

test.each([
  container({ Privileges: { SELinuxContext: { Disable: true } } }),
  task({ Networks: [{ Target: "n", DriverOpts: { a: "b" } }] }),
  task({
    Resources: {
      Reservations: { GenericResources: [{ NamedResourceSpec: { Kind: "gpu", Value: "a" } }] },
    },
  }),
  task({ Resources: { Limits: { MemoryBytes: 2 ** 26 }, SwapBytes: 0, MemorySwappiness: 0 } }),
  { ...task({}), Networks: [{ Target: "n" }] },
])("a client library reads back what it sent: %j", (body) => {
  expect(writeServiceSpec(readServiceSpec(body, "service create"), false)).toMatchObject(body);
});

test("an endpoint spec without a mode, as in a stack's service, is reported with the mode vip", () => {
  const body = { Name: "a", TaskTemplate: { ContainerSpec: { Image: "a" } }, EndpointSpec: {} };
  const written = writeServiceSpec(readServiceSpec(body, "service create"), false);
  expect(written).toHaveProperty("EndpointSpec", { Mode: "vip" });
});
