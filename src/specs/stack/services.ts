/** Converts the services of a stack file to Engine API specs, in the same way as the Docker CLI. */

import { parseReference } from "../../image/format/reference.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { dependsOnLabel } from "../../model/depends-on.ts";
import { labelText, shoalLabels } from "../../model/labels.ts";
import type {
  ContainerSpecJson,
  PortConfig,
  ServiceModeJson,
  ServiceSpecJson,
  TaskTemplateJson,
  UpdateConfigJson,
} from "../engine-types.ts";
import { capabilities, compact, taggedImage } from "../service-values.ts";
import { nanoCpus } from "../values.ts";
import { toMount } from "./mounts.ts";
import { externalName, imageLabel, type Stack } from "./stack.ts";
import { YamlNode } from "./yaml-node.ts";

/** Builds the spec for the service `name`. Throws `invalid`. */
export function serviceSpec(stack: Stack, name: string): ServiceSpecJson {
  const service = new YamlNode(stack.file.services, "services").at(name);
  const deploy = service.at("deploy");
  const image = parseImage(service, name);
  const placement = deploy.at("placement");
  const logging = service.at("logging");
  const restart = restartPolicy(service);
  const [update, rollback] = [deploy.at("update_config"), deploy.at("rollback_config")];
  return {
    Name: stack.scoped(name),
    Labels: {
      ...dependencies(service),
      ...stack.labels(deploy.at("labels").map()),
      [imageLabel]: image,
    },
    TaskTemplate: {
      ContainerSpec: { Image: taggedImage(image), ...containerSpec(stack, service) },
      Resources: resources(deploy.at("resources")),
      ...(restart !== null && { RestartPolicy: restart }),
      Placement: compact({
        Constraints: placement.at("constraints").texts(),
        Preferences: placement
          .at("preferences")
          .list()
          .map((item) => ({ Spread: { SpreadDescriptor: item.at("spread").text() } })),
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
    Mode: parseMode(deploy),
    ...(update.isSet && { UpdateConfig: updateConfig(update) }),
    ...(rollback.isSet && { RollbackConfig: updateConfig(rollback) }),
    EndpointSpec: compact({
      Mode: deploy.at("endpoint_mode").text().toLowerCase(),
      Ports: ports(service.at("ports")),
    }),
  };
}

function parseImage(service: YamlNode, name: string): string {
  const image = service.at("image").text();
  const invalidImage = (problem: string) =>
    failure("invalid", `invalid image reference for service ${name}: ${problem}`);
  if (image === "") throw invalidImage("no image specified");
  try {
    if (!/^[0-9a-f]{64}$/.test(image)) parseReference(image);
  } catch (error) {
    throw invalidImage(errorMessage(error));
  }
  return image;
}

/** Returns the keys of the networks that a service is attached to. */
export function networkNames(service: YamlNode): readonly string[] {
  const names = service
    .at("networks")
    .entries()
    .map(([name]) => name);
  return names.length === 0 ? ["default"] : names;
}

/** Returns the name that a network, secret or config from the file has in the swarm. */
export function swarmName(stack: Stack, definition: YamlNode, key: string): string {
  return externalName(definition, key) ?? (definition.at("name").text() || stack.scoped(key));
}

/**
 * Converts `depends_on` to the label that the managers read. A label that the user set explicitly
 * takes precedence.
 */
function dependencies(service: YamlNode): Record<string, string> {
  const entries = service
    .at("depends_on")
    .entries()
    .map(([name, item]) => [name, item.at("condition").text()]);
  const explicitLabel = labelText(shoalLabels.dependsOn, service.at("deploy").at("labels").map());
  if (entries.length === 0 || explicitLabel !== undefined) return {};
  const labelEntries = entries.map(([name, condition]) =>
    condition ? `${name}:${condition}` : name,
  );
  return { [dependsOnLabel]: labelEntries.join(",") };
}

function containerSpec(stack: Stack, service: YamlNode): ContainerSpecJson {
  const grace = service.at("stop_grace_period").duration();
  const init = service.at("init");
  const health = healthcheck(service.at("healthcheck"));
  const dns = compact({
    Nameservers: service.at("dns").texts(),
    Search: service.at("dns_search").texts(),
  });
  const credentialSpec = compact({
    Config: service.at("credential_spec").at("config").text(),
    File: service.at("credential_spec").at("file").text(),
    Registry: service.at("credential_spec").at("registry").text(),
  });
  const [added = [], dropped = []] = ["cap_add", "cap_drop"].map((key) => {
    const names = capabilities(service.at(key).texts());
    return names.includes("ALL") ? ["ALL"] : names;
  });
  return {
    ...compact({
      Labels: stack.labels(service.at("labels").map()),
      Command: service.at("entrypoint").words(),
      Args: service.at("command").words(),
      Hostname: service.at("hostname").text(),
      Env: environment(service),
      Dir: service.at("working_dir").text(),
      User: service.at("user").text(),
      StopSignal: service.at("stop_signal").text(),
      TTY: service.at("tty").flag(),
      OpenStdin: service.at("stdin_open").flag(),
      ReadOnly: service.at("read_only").flag(),
      Mounts: service
        .at("volumes")
        .list()
        .map((volume) => toMount(stack, volume)),
      Hosts: service.at("extra_hosts").texts(),
      Privileges: compact({ CredentialSpec: credentialSpec }),
      DNSConfig: dns,
      Secrets: fileReferences(stack, service.at("secrets"), "secrets").map(({ name, file }) => ({
        File: file,
        SecretID: "",
        SecretName: name,
      })),
      Configs: fileReferences(stack, service.at("configs"), "configs").map(({ name, file }) => ({
        File: file,
        ConfigID: "",
        ConfigName: name,
      })),
      Isolation: service.at("isolation").text(),
      Sysctls: service.at("sysctls").map(),
      CapabilityAdd: added,
      CapabilityDrop: dropped.filter((name) => !added.includes(name)),
      Ulimits: ulimits(service.at("ulimits")),
      OomScoreAdj: service.at("oom_score_adj").numberOrNull() ?? 0,
    }),
    ...(health !== null && { Healthcheck: health }),
    ...(grace !== null && { StopGracePeriod: grace }),
    ...(init.isSet && { Init: init.flag() }),
  };
}

function environment(service: YamlNode): string[] {
  return service
    .at("environment")
    .entries()
    .map(([name, value]) => (value.isSet ? `${name}=${value.text()}` : name))
    .sort();
}

function healthcheck(check: YamlNode): NonNullable<ContainerSpecJson["Healthcheck"]> | null {
  if (!check.isSet) return null;
  const test = check.at("test");
  if (check.at("disable").flag()) {
    if (test.texts().length > 0)
      throw check.invalid(": test and disable can't be set at the same time");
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

function fileReferences(stack: Stack, node: YamlNode, kind: "secrets" | "configs") {
  const noun = kind === "secrets" ? "secret" : "config";
  const references = node.list().map((item) => {
    const source = item.at("source").text();
    if (!Object.hasOwn(stack.file[kind], source)) {
      throw item.invalid(`: undefined ${noun} ${JSON.stringify(source)}`);
    }
    const name = swarmName(stack, new YamlNode(stack.file[kind], kind).at(source), source);
    const file = {
      Name: item.at("target").text() || source,
      UID: item.at("uid").text() || "0",
      GID: item.at("gid").text() || "0",
      Mode: item.at("mode").numberOrNull() ?? 0o444,
    };
    return { name, file };
  });
  // Sort the references, so that reordering them in the file does not restart tasks.
  return references.sort((a, b) => Number(a.name > b.name) - Number(a.name < b.name));
}

function ulimits(node: YamlNode): NonNullable<ContainerSpecJson["Ulimits"]> {
  return node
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

function resources(node: YamlNode): NonNullable<TaskTemplateJson["Resources"]> {
  const [limits, reservations] = [node.at("limits"), node.at("reservations")];
  return {
    ...(limits.isSet && {
      Limits: compact({
        NanoCPUs: parseCpus(limits),
        MemoryBytes: limits.at("memory").bytes(),
        Pids: limits.at("pids").numberOrNull() ?? 0,
      }),
    }),
    ...(reservations.isSet && {
      Reservations: compact({
        NanoCPUs: parseCpus(reservations),
        MemoryBytes: reservations.at("memory").bytes(),
        GenericResources: reservations
          .at("generic_resources")
          .list()
          .map((item) => {
            const discrete = item.at("discrete_resource_spec");
            const [kind, value] = [discrete.at("kind").text(), discrete.at("value").numberOrNull()];
            return { DiscreteResourceSpec: { Kind: kind, Value: value ?? 0 } };
          }),
      }),
    }),
  };
}

function parseCpus(resources: YamlNode): number {
  const cpus = resources.at("cpus");
  const text = cpus.text() || "0";
  if (/^[-+]?(\d+(\.\d*)?|\.\d+)$/.test(text)) return nanoCpus(text);
  const [, dividend, divisor = "1"] =
    /^(\d+(?:\.\d*)?e[-+]?\d+|\d+(?=\/))(?:\/(\d+))?$/i.exec(text) ?? [];
  const value = Number(dividend) / Number(divisor);
  if (!Number.isFinite(value)) throw cpus.invalid(`: failed to parse ${text} as a rational number`);
  return nanoCpus(value.toFixed(12));
}

/** Converts `deploy.restart_policy`, falling back to `restart`. */
function restartPolicy(service: YamlNode): NonNullable<TaskTemplateJson["RestartPolicy"]> | null {
  const policy = service.at("deploy").at("restart_policy");
  if (policy.isSet) {
    return omitNulls({
      Condition: policy.at("condition").text() || null,
      Delay: policy.at("delay").duration(),
      MaxAttempts: policy.at("max_attempts").numberOrNull(),
      Window: policy.at("window").duration(),
    });
  }
  const restart = service.at("restart");
  const [policyName = "", attempts = ""] = restart.text().split(/:(.*)/s);
  if (!/^\d*$/.test(attempts)) {
    throw restart.invalid(
      ": invalid restart policy format: maximum retry count must be an integer",
    );
  }
  if (restart.text() === "" || policyName === "no") return null;
  if (policyName === "always" || policyName === "unless-stopped") return { Condition: "any" };
  if (policyName !== "on-failure")
    throw restart.invalid(`: unknown restart policy: ${restart.text()}`);
  return omitNulls({
    Condition: "on-failure",
    MaxAttempts: attempts === "" ? null : Number(attempts),
  });
}

/** Omits the fields that are null. */
function omitNulls<T extends object>(fields: T): { [K in keyof T]?: NonNullable<T[K]> } {
  const kept = Object.entries(fields).filter(([, value]) => value !== null);
  return Object.fromEntries(kept) as { [K in keyof T]?: NonNullable<T[K]> };
}

function updateConfig(config: YamlNode): UpdateConfigJson {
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

function parseMode(deploy: YamlNode): ServiceModeJson {
  const mode = deploy.at("mode").text();
  const replicas = deploy.at("replicas").numberOrNull();
  if (mode === "" || mode === "replicated") {
    return { Replicated: replicas === null ? {} : { Replicas: replicas } };
  }
  if (mode === "replicated-job") {
    const jobSettings =
      replicas === null ? {} : { MaxConcurrent: replicas, TotalCompletions: replicas };
    return { ReplicatedJob: jobSettings };
  }
  if (mode !== "global" && mode !== "global-job") throw deploy.invalid(`: Unknown mode: ${mode}`);
  if (replicas !== null) {
    throw deploy.invalid(": replicas can only be used with replicated or replicated-job mode");
  }
  return mode === "global" ? { Global: {} } : { GlobalJob: {} };
}

function networks(
  stack: Stack,
  service: YamlNode,
  name: string,
): NonNullable<TaskTemplateJson["Networks"]> {
  const definitions = new YamlNode(stack.file.networks, "networks");
  return networkNames(service)
    .map((key) => {
      if (key !== "default" && !Object.hasOwn(stack.file.networks, key)) {
        throw failure("invalid", `service ${name}: undefined network ${JSON.stringify(key)}`);
      }
      const target = swarmName(stack, definitions.at(key), key);
      const attachment = service.at("networks").at(key);
      // The predefined networks have no service discovery.
      const isPredefined = ["host", "bridge", "none"].includes(target);
      const aliases = [...attachment.at("aliases").texts(), ...(isPredefined ? [] : [name])];
      return {
        Target: target,
        ...compact({ Aliases: aliases, DriverOpts: attachment.at("driver_opts").map() }),
      };
    })
    .sort((a, b) => (a.Target < b.Target ? -1 : 1));
}

function ports(node: YamlNode): PortConfig[] {
  return node
    .list()
    .map((port) =>
      compact({
        Protocol: port.at("protocol").text(),
        TargetPort: port.at("target").numberOrNull() ?? 0,
        PublishedPort: port.at("published").numberOrNull() ?? 0,
        PublishMode: port.at("mode").text(),
      }),
    )
    .sort((a, b) => (a.PublishedPort ?? 0) - (b.PublishedPort ?? 0));
}
