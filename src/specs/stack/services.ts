/** Services of a stack file as the specs that the Engine API takes, in docker's way. */
import { failure, messageOf } from "../../lib/errors.ts";
import { dependsOnLabel } from "../../model/depends-on.ts";
import type {
  ContainerSpecJson,
  PortConfig,
  ServiceModeJson,
  ServiceSpecJson,
  TaskTemplateJson,
  UpdateConfigJson,
} from "../engine-types.ts";
import { capabilities, compact, hostLine, parsePort, portJson } from "../service-values.ts";
import { nanoCpus } from "../values.ts";
import { mountOf } from "./mounts.ts";
import { Part } from "./part.ts";
import { externalName, imageLabel, type Stack } from "./stack.ts";

/** Facts of a service that are not in the stack file. */
export interface ServiceFacts {
  /** Variables of its env_file. */
  readonly fileEnvironment: readonly string[];
  /** Ids of secrets and configs by name. */
  readonly secretIds: ReadonlyMap<string, string>;
  readonly configIds: ReadonlyMap<string, string>;
}

/** The spec of the service called `name` in the file. Throws `invalid`. */
export function serviceSpec(stack: Stack, name: string, facts: ServiceFacts): ServiceSpecJson {
  const service = new Part(stack.file.services, "services").at(name);
  const deploy = service.at("deploy");
  const image = service.at("image").text();
  if (image === "") throw failure("invalid", `service ${name}: no image specified`);
  const placement = deploy.at("placement");
  const logging = service.at("logging");
  const restart = restartPolicy(service);
  const [update, rollback] = [deploy.at("update_config"), deploy.at("rollback_config")];
  return {
    Name: stack.scoped(name),
    Labels: {
      ...dependencies(stack, service),
      ...stack.labels(deploy.at("labels").map()),
      [imageLabel]: image,
    },
    TaskTemplate: {
      ContainerSpec: { Image: image, ...containerSpec(stack, service, facts) },
      Resources: resources(deploy.at("resources")),
      ...(restart !== null && { RestartPolicy: restart }),
      Placement: compact({
        Constraints: placement.at("constraints").texts(),
        Preferences: placement
          .at("preferences")
          .list()
          .map((one) => ({ Spread: { SpreadDescriptor: one.at("spread").text() } })),
        MaxReplicas: placement.at("max_replicas_per_node").numberOrNull() ?? 0,
      }),
      Networks: networks(stack, service, name),
      ...(logging.isSet && {
        LogDriver: compact({
          Name: logging.at("driver").text(),
          Options: logging.at("options").map(),
        }),
      }),
      ForceUpdate: 0,
    },
    Mode: modeOf(deploy),
    ...(update.isSet && { UpdateConfig: updateConfig(update) }),
    ...(rollback.isSet && { RollbackConfig: updateConfig(rollback) }),
    EndpointSpec: compact({
      Mode: deploy.at("endpoint_mode").text().toLowerCase(),
      Ports: ports(service.at("ports")),
    }),
  };
}

/** The networks that a service is on, by their names in the file. */
export function networkNames(service: Part): readonly string[] {
  const names = service
    .at("networks")
    .entries()
    .map(([name]) => name);
  return names.length === 0 ? ["default"] : names;
}

/** The name in the swarm of a network, secret or config of the file. */
export function nameOf(stack: Stack, defined: Part, key: string): string {
  return externalName(defined, key) ?? (defined.at("name").text() || stack.scoped(key));
}

/** `depends_on` as the label that the managers read. A label of the user's own wins. */
function dependencies(stack: Stack, service: Part): Record<string, string> {
  const given = service.at("depends_on");
  const entries = Array.isArray(given.value)
    ? given.texts().map((name): [string, string] => [name, ""])
    : given.entries().map(([name, one]): [string, string] => [name, one.at("condition").text()]);
  for (const [name] of entries) {
    if (Object.hasOwn(stack.file.services, name)) continue;
    throw given.wrong(`: service ${JSON.stringify(name)} is not defined`);
  }
  if (entries.length === 0) return {};
  const words = entries.map(([name, condition]) => (condition ? `${name}:${condition}` : name));
  return { [dependsOnLabel]: words.join(",") };
}

function containerSpec(stack: Stack, service: Part, facts: ServiceFacts): ContainerSpecJson {
  const grace = service.at("stop_grace_period").duration();
  const init = service.at("init");
  const health = healthcheck(service.at("healthcheck"));
  const dns = compact({
    Nameservers: service.at("dns").texts(),
    Search: service.at("dns_search").texts(),
  });
  const hosts = service.at("extra_hosts");
  const hostTexts = Array.isArray(hosts.value)
    ? hosts.texts()
    : Object.entries(hosts.map()).map(([host, address]) => `${host}:${address}`);
  return {
    ...compact({
      Labels: stack.labels(service.at("labels").map()),
      Command: service.at("entrypoint").words(),
      Args: service.at("command").words(),
      Hostname: service.at("hostname").text(),
      Env: environment(stack, service, facts.fileEnvironment),
      Dir: service.at("working_dir").text(),
      User: service.at("user").text(),
      StopSignal: service.at("stop_signal").text(),
      TTY: service.at("tty").flag(),
      OpenStdin: service.at("stdin_open").flag(),
      ReadOnly: service.at("read_only").flag(),
      Mounts: service
        .at("volumes")
        .list()
        .map((volume) => mountOf(stack, volume)),
      Hosts: hostTexts.map(hostLine),
      DNSConfig: dns,
      Secrets: files(stack, service.at("secrets"), "secrets", facts.secretIds),
      Configs: files(stack, service.at("configs"), "configs", facts.configIds),
      Isolation: service.at("isolation").text(),
      Sysctls: service.at("sysctls").map(),
      CapabilityAdd: capabilities(service.at("cap_add").texts()),
      CapabilityDrop: capabilities(service.at("cap_drop").texts()),
      Ulimits: ulimits(service.at("ulimits")),
      OomScoreAdj: service.at("oom_score_adj").numberOrNull() ?? 0,
    }),
    ...(health !== null && { Healthcheck: health }),
    ...(grace !== null && { StopGracePeriod: grace }),
    ...(init.isSet && { Init: init.flag() }),
  };
}

/** Those of files, then the service's own; one without a value takes the caller's. */
function environment(stack: Stack, service: Part, fromFiles: readonly string[]): string[] {
  const values = new Map<string, string | null>();
  for (const entry of fromFiles) {
    const at = entry.indexOf("=");
    values.set(at < 0 ? entry : entry.slice(0, at), at < 0 ? null : entry.slice(at + 1));
  }
  for (const [name, value] of service.at("environment").entries()) {
    values.set(name, value.isSet ? value.text() : null);
  }
  return [...values]
    .map(([name, value]) => {
      const known = value || (stack.environment[name] ?? value);
      return known === null ? name : `${name}=${known}`;
    })
    .sort();
}

function healthcheck(check: Part): NonNullable<ContainerSpecJson["Healthcheck"]> | null {
  if (!check.isSet) return null;
  const test = check.at("test");
  if (check.at("disable").flag()) {
    if (test.isSet) throw check.wrong(": test and disable can't be set at the same time");
    return { Test: ["NONE"] };
  }
  return compact({
    Test: typeof test.value === "string" ? ["CMD-SHELL", test.value] : test.texts(),
    Interval: check.at("interval").duration() ?? 0,
    Timeout: check.at("timeout").duration() ?? 0,
    StartPeriod: check.at("start_period").duration() ?? 0,
    StartInterval: check.at("start_interval").duration() ?? 0,
    Retries: check.at("retries").numberOrNull() ?? 0,
  });
}

function files(
  stack: Stack,
  given: Part,
  kind: "secrets" | "configs",
  ids: ReadonlyMap<string, string>,
): object[] {
  const noun = kind === "secrets" ? "Secret" : "Config";
  const references = given.list().map((one) => {
    const source = one.at("source").text();
    if (!Object.hasOwn(stack.file[kind], source)) {
      throw one.wrong(`: undefined ${noun.toLowerCase()} ${JSON.stringify(source)}`);
    }
    const name = nameOf(stack, new Part(stack.file[kind], kind).at(source), source);
    const id = ids.get(name);
    if (id === undefined) throw one.wrong(`: ${noun.toLowerCase()} not found: ${name}`);
    const file = {
      Name: one.at("target").text() || source,
      UID: one.at("uid").text() || "0",
      GID: one.at("gid").text() || "0",
      Mode: one.at("mode").numberOrNull() ?? 0o444,
    };
    return { name, reference: { File: file, [`${noun}ID`]: id, [`${noun}Name`]: name } };
  });
  // In one order, so that a file written anew restarts nothing.
  return references.sort((a, b) => (a.name < b.name ? -1 : 1)).map(({ reference }) => reference);
}

function ulimits(given: Part): NonNullable<ContainerSpecJson["Ulimits"]> {
  return given
    .entries()
    .map(([name, limit]) => {
      const single = typeof limit.value === "object" ? null : limit.numberOrNull();
      return {
        Name: name,
        Hard: single ?? limit.at("hard").numberOrNull() ?? 0,
        Soft: single ?? limit.at("soft").numberOrNull() ?? 0,
      };
    })
    .sort((a, b) => (a.Name < b.Name ? -1 : 1));
}

function resources(given: Part): NonNullable<TaskTemplateJson["Resources"]> {
  const cpusOf = (one: Part) => (one.at("cpus").isSet ? nanoCpus(one.at("cpus").text()) : 0);
  const [limits, reservations] = [given.at("limits"), given.at("reservations")];
  return {
    ...(limits.isSet && {
      Limits: compact({
        NanoCPUs: cpusOf(limits),
        MemoryBytes: limits.at("memory").bytes(),
        Pids: limits.at("pids").numberOrNull() ?? 0,
      }),
    }),
    ...(reservations.isSet && {
      Reservations: compact({
        NanoCPUs: cpusOf(reservations),
        MemoryBytes: reservations.at("memory").bytes(),
        GenericResources: reservations
          .at("generic_resources")
          .list()
          .map((one) => {
            const counted = one.at("discrete_resource_spec");
            const [kind, value] = [counted.at("kind").text(), counted.at("value").numberOrNull()];
            return { DiscreteResourceSpec: { Kind: kind, Value: value ?? 0 } };
          }),
      }),
    }),
  };
}

/** `deploy.restart_policy`, or else what `restart` means. */
function restartPolicy(service: Part): NonNullable<TaskTemplateJson["RestartPolicy"]> | null {
  const policy = service.at("deploy").at("restart_policy");
  if (policy.isSet) {
    return given({
      Condition: policy.at("condition").text() || null,
      Delay: policy.at("delay").duration(),
      MaxAttempts: policy.at("max_attempts").numberOrNull(),
      Window: policy.at("window").duration(),
    });
  }
  const [word = "", attempts] = service.at("restart").text().split(":");
  if (word === "" || word === "no") return null;
  if (word === "always" || word === "unless-stopped") return { Condition: "any" };
  if (word !== "on-failure") throw service.at("restart").wrong(`: unknown policy '${word}'`);
  const MaxAttempts = attempts === undefined ? null : Number(attempts);
  return given({ Condition: "on-failure", MaxAttempts });
}

/** Without the fields that are null. */
function given<T extends object>(fields: T): { [K in keyof T]?: NonNullable<T[K]> } {
  const kept = Object.entries(fields).filter(([, value]) => value !== null);
  return Object.fromEntries(kept) as { [K in keyof T]?: NonNullable<T[K]> };
}

function updateConfig(config: Part): UpdateConfigJson {
  return {
    Parallelism: config.at("parallelism").numberOrNull() ?? 1,
    MaxFailureRatio: config.at("max_failure_ratio").numberOrNull() ?? 0,
    ...compact({
      Delay: config.at("delay").duration() ?? 0,
      FailureAction: config.at("failure_action").text(),
      Monitor: config.at("monitor").duration() ?? 0,
      Order: config.at("order").text(),
    }),
  };
}

function modeOf(deploy: Part): ServiceModeJson {
  const mode = deploy.at("mode").text();
  const replicas = deploy.at("replicas").numberOrNull();
  if (mode === "" || mode === "replicated") {
    return { Replicated: replicas === null ? {} : { Replicas: replicas } };
  }
  if (mode === "replicated-job") {
    const runs = replicas === null ? {} : { MaxConcurrent: replicas, TotalCompletions: replicas };
    return { ReplicatedJob: runs };
  }
  if (mode !== "global" && mode !== "global-job") throw deploy.wrong(`: unknown mode: ${mode}`);
  if (replicas !== null) {
    throw deploy.wrong(": replicas can only be used with replicated or replicated-job mode");
  }
  return mode === "global" ? { Global: {} } : { GlobalJob: {} };
}

function networks(
  stack: Stack,
  service: Part,
  name: string,
): NonNullable<TaskTemplateJson["Networks"]> {
  const defined = new Part(stack.file.networks, "networks");
  return networkNames(service)
    .map((key) => {
      if (key !== "default" && !Object.hasOwn(stack.file.networks, key)) {
        throw failure("invalid", `service ${name}: undefined network ${JSON.stringify(key)}`);
      }
      const target = nameOf(stack, defined.at(key), key);
      const own = service.at("networks").at(key);
      // Networks of the node itself know no names.
      const aliases = ["host", "bridge", "none"].includes(target)
        ? []
        : [...own.at("aliases").texts(), name];
      return { Target: target, ...compact({ Aliases: aliases }) };
    })
    .sort((a, b) => (a.Target < b.Target ? -1 : 1));
}

function ports(given: Part): PortConfig[] {
  const all = given.list().flatMap((port): PortConfig[] => {
    if (typeof port.value !== "object") {
      // A swarm publishes on every address of its nodes.
      const text = port.text().replace(/^(?:\d+(?:\.\d+){3}|\[[^\]]*\]):/, "");
      try {
        return parsePort(text).map(portJson);
      } catch (error) {
        // The message names the flag of docker's command.
        throw port.wrong(messageOf(error).replace(/^.* flag(?=: )/, ""));
      }
    }
    return [
      compact({
        Protocol: port.at("protocol").text(),
        TargetPort: port.at("target").numberOrNull() ?? 0,
        PublishedPort: port.at("published").numberOrNull() ?? 0,
        PublishMode: port.at("mode").text(),
      }),
    ];
  });
  const order = (port: PortConfig) => (port.PublishedPort ?? 0) * 65_536 + (port.TargetPort ?? 0);
  return all.sort((a, b) => order(a) - order(b));
}
