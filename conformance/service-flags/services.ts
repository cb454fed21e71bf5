/** Generates the existing service that an update applies to, as the API returns it. */
import type { ServiceSpecJson } from "../../src/specs/engine-types.ts";
import type { Draw } from "../differential/draw.ts";

export const networkIds: Readonly<Record<string, string>> = {
  front: "idofthefrontnetwork",
  back: "idofthebacknetwork",
  Mixed: "idofthemixednetwork",
};

/** Each field is present with a probability of 60%, and so is each entry of a list or a map. */
export function drawService(draw: Draw): ServiceSpecJson {
  const list = <T>(...items: T[]): T[] => items.filter(() => draw.chance(60));
  const fields = <T extends object>(all: T): Partial<T> => {
    const isEmpty = (value: unknown) => typeof value === "object" && !Object.keys(value ?? {})[0];
    const entries = list(...Object.entries(all)).filter(([, value]) => !isEmpty(value));
    return Object.fromEntries(entries) as Partial<T>;
  };
  const file = (name: string) => ({ Name: name, UID: "0", GID: "0", Mode: 0o444 });
  const port = (published: number, target: number, protocol: string, mode: string) => ({
    Protocol: protocol,
    TargetPort: target,
    ...(published === 0 ? {} : { PublishedPort: published }),
    PublishMode: mode,
  });
  const labels = () => fields({ a: "0", b: "1", tier: "web" }) as Record<string, string>;
  const updateConfig = () => ({
    Parallelism: draw.one(0, 2),
    MaxFailureRatio: draw.one(0, 0.3),
    Order: draw.one("start-first", "stop-first"),
    ...fields({ Delay: 1e9, FailureAction: "continue", Monitor: 9e9 }),
  });
  const networks = () =>
    list(
      { Target: networkIds["front"] ?? "", Aliases: ["web"] },
      { Target: networkIds["back"] ?? "" },
    );
  const container = fields({
    Labels: labels(),
    Command: ["/init"],
    Args: ["serve", "--port=80"],
    Hostname: "old",
    Env: list("Z=last", "A=0", "B=0", "CALLER", "UNSET=0"),
    Dir: "/old",
    User: "nobody",
    Groups: list("video", "audio"),
    Privileges: { CredentialSpec: null, SELinuxContext: null, NoNewPrivileges: true },
    Init: draw.one(true, false),
    StopSignal: "SIGQUIT",
    TTY: true,
    ReadOnly: true,
    Mounts: list<object>(
      { Type: "volume", Source: "v1", Target: "/data", VolumeOptions: { NoCopy: true } },
      { Type: "bind", Source: "/srv", Target: "/srv", ReadOnly: true },
      { Type: "tmpfs", Target: "/tmp" },
    ),
    StopGracePeriod: 2e9,
    Healthcheck: draw.one<object>(
      { Test: ["NONE"] },
      { Test: ["CMD", "check"], Interval: 3e9, Retries: 4, StartInterval: 1e9 },
    ),
    Hosts: list("192.0.2.5 db alias", "192.0.2.6 db", "2001:db8::1 v6"),
    DNSConfig: fields({
      Nameservers: list("192.0.2.53", "192.0.2.1", "2001:db8::53"),
      Search: list("example.test", "corp"),
      Options: list("timeout:1", "ndots:2"),
    }),
    Secrets: list(
      { File: file("key"), SecretID: "secret-key", SecretName: "key" },
      { File: file("copy"), SecretID: "secret-key", SecretName: "key" },
      { File: file("cert"), SecretID: "secret-cert", SecretName: "cert" },
    ),
    Configs: list(
      { File: file("/etc/key"), ConfigID: "config-key", ConfigName: "key" },
      { File: file("cert"), ConfigID: "config-cert", ConfigName: "cert" },
    ),
    Isolation: "default",
    Sysctls: fields({ "net.core.somaxconn": "128", "a.b": "1" }) as Record<string, string>,
    CapabilityAdd: draw.one(list("CAP_NET_ADMIN", "CAP_KILL"), ["ALL"], ["sys_time"]),
    CapabilityDrop: draw.one(list("CAP_NET_RAW", "CAP_CHOWN"), ["ALL"]),
    Ulimits: list({ Name: "nproc", Hard: 9, Soft: 9 }, { Name: "nofile", Hard: 2, Soft: 1 }),
    OomScoreAdj: 100,
  });
  return {
    Name: "web",
    Labels: labels(),
    TaskTemplate: {
      ContainerSpec: {
        Image: draw.one(
          "busybox:1",
          `busybox:1@sha256:${"d".repeat(64)}`,
          "registry.test:5000/app",
        ),
        ...container,
      },
      ...fields({
        Resources: fields({
          Limits: fields({ NanoCPUs: 2e9, MemoryBytes: 2 ** 30, Pids: 50 }),
          Reservations: fields({
            NanoCPUs: 1e8,
            MemoryBytes: 2 ** 20,
            GenericResources: list(
              { DiscreteResourceSpec: { Kind: "gpu", Value: 4 } },
              { DiscreteResourceSpec: { Kind: "ssd", Value: 1 } },
            ),
          }),
        }),
        RestartPolicy: fields({
          Condition: "on-failure",
          Delay: 1e9,
          MaxAttempts: 2,
          Window: 6e10,
        }),
        Placement: fields({
          Constraints: list("node.role==manager", "node.labels.zone!=b"),
          Preferences: list(
            { Spread: { SpreadDescriptor: "node.labels.zone" } },
            { Spread: { SpreadDescriptor: "node.labels.rack" } },
          ),
          MaxReplicas: 2,
          Platforms: [{ Architecture: "s390x", OS: "linux" }],
        }),
        Networks: networks(),
        LogDriver: { Name: "local", Options: { "max-file": "2" } },
      }),
      ForceUpdate: draw.one(0, 7),
      Runtime: "container",
    },
    Mode: draw.weighted<ServiceSpecJson["Mode"]>([
      [7, { Replicated: { Replicas: 2 } }],
      [1, { Global: {} }],
      [1, { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 4 } }],
      [1, { GlobalJob: {} }],
    ]),
    ...(draw.chance(15) ? fields({ Networks: networks() }) : {}),
    ...fields({
      UpdateConfig: updateConfig(),
      RollbackConfig: updateConfig(),
      EndpointSpec: {
        Mode: "vip",
        ...fields({
          Ports: list(
            port(8080, 80, "tcp", "ingress"),
            port(53, 53, "tcp", "ingress"),
            port(53, 53, "udp", "ingress"),
            port(0, 80, "tcp", "ingress"),
            port(8080, 80, "tcp", "host"),
            port(0, 90, "tcp", "host"),
          ),
        }),
      },
    }),
  };
}
