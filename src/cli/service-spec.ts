/**
 * Converts flags to the body of `POST /services/create`, with the same fields that the Docker CLI
 * sends.
 */
import { failure } from "../lib/errors.ts";
import type {
  ContainerSpecJson,
  PlacementJson,
  ServiceModeJson,
  ServiceSpecJson,
  TaskTemplateJson,
  UpdateConfigJson,
} from "../specs/engine-types.ts";
import {
  normalizeCapabilities,
  normalizeImageReference,
  omitEmpty,
  parseMount,
  parsePort,
  parsePreference,
  parseUlimit,
  portJson,
  toHostsLine,
} from "../specs/service-values.ts";
import { nanoCpus, parseKeyValuePairs, splitShellWords } from "../specs/values.ts";
import type { Flags } from "./flag.ts";

/** The inputs for a spec that do not come directly from flags. */
export interface SpecContext {
  /** The --network values, resolved to network IDs. */
  readonly networks: NonNullable<TaskTemplateJson["Networks"]>;
  /** The variables from --env-file, which --env overrides. */
  readonly fileEnv: readonly string[];
  /** The caller's environment, which supplies the value for `--env NAME`. */
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** Builds the spec of a new service. Throws `invalid` with Docker's error messages. */
export function createSpec(
  image: string,
  args: readonly string[],
  flags: Flags,
  context: SpecContext,
): ServiceSpecJson {
  const name = flags.text("name") ?? "";
  const spec: ServiceSpecJson = {
    ...(name === "" ? {} : { Name: name }),
    Labels: parseKeyValuePairs(flags.list("label")),
    TaskTemplate: {
      ContainerSpec: containerSpec(image, args, flags, context),
      Resources: {
        Limits: omitEmpty({
          NanoCPUs: readNanoCpus(flags, "limit-cpu"),
          MemoryBytes: flags.bytes("limit-memory") ?? 0,
          Pids: flags.number("limit-pids") ?? 0,
        }),
        Reservations: omitEmpty({
          NanoCPUs: readNanoCpus(flags, "reserve-cpu"),
          MemoryBytes: flags.bytes("reserve-memory") ?? 0,
        }),
      },
      Placement: placement(flags),
      ForceUpdate: 0,
    },
    Mode: parseServiceMode(flags),
    EndpointSpec: { Mode: flags.text("endpoint-mode") ?? "vip" },
  };
  const restart = restartPolicy(flags, undefined);
  if (restart !== undefined) spec.TaskTemplate.RestartPolicy = restart;
  const logging = logDriver(flags);
  if (logging !== undefined) spec.TaskTemplate.LogDriver = logging;
  if (context.networks.length > 0) spec.TaskTemplate.Networks = [...context.networks];
  const update = updateConfig(flags, "update", undefined);
  if (update !== undefined) spec.UpdateConfig = update;
  const rollback = updateConfig(flags, "rollback", undefined);
  if (rollback !== undefined) spec.RollbackConfig = rollback;
  const ports = flags.list("publish").flatMap(parsePort).map(portJson);
  if (ports.length > 0) spec.EndpointSpec = { ...spec.EndpointSpec, Ports: ports };
  return spec;
}

/**
 * Applies the --restart-* flags to the current policy. Returns `current` if none of them is set.
 */
export function restartPolicy(
  flags: Flags,
  current: TaskTemplateJson["RestartPolicy"],
): TaskTemplateJson["RestartPolicy"] {
  const names = ["restart-condition", "restart-delay", "restart-max-attempts", "restart-window"];
  if (!names.some((name) => flags.has(name))) return current;
  const policy = { ...(current ?? { Condition: "any", Delay: 5e9, MaxAttempts: 0 }) };
  const condition = flags.text("restart-condition");
  if (condition !== null) policy.Condition = condition;
  const delay = flags.durationNs("restart-delay");
  if (delay !== null) policy.Delay = delay;
  const attempts = flags.number("restart-max-attempts");
  if (attempts !== null) policy.MaxAttempts = attempts;
  const window = flags.durationNs("restart-window");
  if (window !== null) policy.Window = window;
  return policy;
}

/**
 * Applies the --update-* or --rollback-* flags to the current settings. Returns `current` if none
 * of them is set.
 */
export function updateConfig(
  flags: Flags,
  kind: "update" | "rollback",
  current: UpdateConfigJson | undefined,
): UpdateConfigJson | undefined {
  const fields = [
    "parallelism",
    "delay",
    "monitor",
    "failure-action",
    "max-failure-ratio",
    "order",
  ];
  if (!fields.some((name) => flags.has(`${kind}-${name}`))) return current;
  const config: UpdateConfigJson = {
    ...(current ?? {
      Parallelism: 1,
      FailureAction: "pause",
      Monitor: 5e9,
      MaxFailureRatio: 0,
      Order: "stop-first",
    }),
  };
  const parallelism = flags.number(`${kind}-parallelism`);
  if (parallelism !== null) config.Parallelism = parallelism;
  const delay = flags.durationNs(`${kind}-delay`);
  if (delay !== null && delay !== 0) config.Delay = delay;
  else if (delay === 0) delete config.Delay;
  const monitor = flags.durationNs(`${kind}-monitor`);
  if (monitor !== null) config.Monitor = monitor;
  const action = flags.text(`${kind}-failure-action`);
  if (action !== null) config.FailureAction = action;
  const ratio = flags.number(`${kind}-max-failure-ratio`);
  if (ratio !== null) config.MaxFailureRatio = ratio;
  const order = flags.text(`${kind}-order`);
  if (order !== null) config.Order = order;
  return config;
}

/**
 * Applies the health check flags to the current health check. Throws `invalid` if the flags
 * conflict.
 */
export function healthcheck(
  flags: Flags,
  current: ContainerSpecJson["Healthcheck"],
): ContainerSpecJson["Healthcheck"] {
  const names = ["cmd", "interval", "retries", "start-interval", "start-period", "timeout"].map(
    (n) => `health-${n}`,
  );
  const hasHealthFlags = names.some((name) => flags.has(name));
  if (flags.isEnabled("no-healthcheck")) {
    if (hasHealthFlags)
      throw failure("invalid", "--no-healthcheck conflicts with --health-* options");
    return { Test: ["NONE"] };
  }
  if (!hasHealthFlags) return current;
  const check: NonNullable<ContainerSpecJson["Healthcheck"]> = { ...current };
  if (check.Test?.[0] === "NONE") delete check.Test;
  const command = flags.text("health-cmd");
  if (command !== null) check.Test = command === "" ? [] : ["CMD-SHELL", command];
  const durationFields = {
    "health-interval": "Interval",
    "health-timeout": "Timeout",
    "health-start-period": "StartPeriod",
    "health-start-interval": "StartInterval",
  } as const;
  for (const [name, field] of Object.entries(durationFields)) {
    const ns = flags.durationNs(name);
    if (ns !== null) check[field] = ns;
  }
  const retries = flags.number("health-retries");
  if (retries !== null) check.Retries = retries;
  return check;
}

/** Returns the log driver settings, or undefined if --log-driver is not set. */
export function logDriver(flags: Flags): TaskTemplateJson["LogDriver"] {
  const name = flags.text("log-driver");
  if (name === null || name === "") return undefined;
  const options = flags.list("log-opt");
  return { Name: name, ...(options.length > 0 ? { Options: parseKeyValuePairs(options) } : {}) };
}

/** Returns the value of a CPU flag in nano-CPUs, or 0 if it is not set. */
export function readNanoCpus(flags: Flags, name: string): number {
  const text = flags.text(name);
  return text === null ? 0 : nanoCpus(text);
}

/**
 * Resolves environment variables like Docker. A bare `NAME` takes the caller's value, or is omitted
 * if the caller has none. Later entries override earlier ones.
 */
export function resolveEnvironment(
  entries: readonly string[],
  env: Readonly<Record<string, string | undefined>>,
): string[] {
  const values = new Map<string, string>();
  for (const entry of entries) {
    const separatorIndex = entry.indexOf("=");
    const name = separatorIndex < 0 ? entry : entry.slice(0, separatorIndex);
    if (name === "") throw failure("invalid", `invalid environment variable: ${entry}`);
    const value = separatorIndex < 0 ? env[name] : entry.slice(separatorIndex + 1);
    if (value !== undefined) values.set(name, `${name}=${value}`);
  }
  return [...values.values()];
}

function containerSpec(
  image: string,
  args: readonly string[],
  flags: Flags,
  context: SpecContext,
): ContainerSpecJson {
  const gracePeriodNs = flags.durationNs("stop-grace-period");
  const entrypoint = flags.text("entrypoint");
  const health = healthcheck(flags, undefined);
  return {
    Image: normalizeImageReference(image),
    ...omitEmpty({
      Labels: parseKeyValuePairs(flags.list("container-label")),
      Command: entrypoint === null ? [] : splitShellWords(entrypoint),
      Args: [...args],
      Hostname: flags.text("hostname") ?? "",
      Env: resolveEnvironment([...context.fileEnv, ...flags.list("env")], context.env),
      Dir: flags.text("workdir") ?? "",
      User: flags.text("user") ?? "",
      Groups: [...flags.list("group")],
      StopSignal: flags.text("stop-signal") ?? "",
      TTY: flags.isEnabled("tty"),
      ReadOnly: flags.isEnabled("read-only"),
      Mounts: flags.list("mount").map(parseMount),
      Hosts: flags.list("host").map(toHostsLine),
      Isolation: flags.text("isolation") ?? "",
      Sysctls: parseKeyValuePairs(flags.list("sysctl")),
      CapabilityAdd: normalizeCapabilities(flags.list("cap-add")),
      CapabilityDrop: normalizeCapabilities(flags.list("cap-drop")),
      Ulimits: flags.list("ulimit").map(parseUlimit),
      OomScoreAdj: flags.number("oom-score-adj") ?? 0,
    }),
    ...(gracePeriodNs === null ? {} : { StopGracePeriod: gracePeriodNs }),
    ...(health === undefined ? {} : { Healthcheck: health }),
    Init: flags.isEnabled("init"),
    DNSConfig: omitEmpty({
      Nameservers: [...flags.list("dns")],
      Search: [...flags.list("dns-search")],
      Options: [...flags.list("dns-option")],
    }),
  };
}

function placement(flags: Flags): PlacementJson {
  return omitEmpty({
    Constraints: [...flags.list("constraint")],
    Preferences: flags.list("placement-pref").map(parsePreference),
    MaxReplicas: flags.number("replicas-max-per-node") ?? 0,
  });
}

function parseServiceMode(flags: Flags): ServiceModeJson {
  const name = flags.text("mode") ?? "replicated";
  const replicas = flags.number("replicas");
  switch (name) {
    case "replicated":
      return { Replicated: replicas === null ? {} : { Replicas: replicas } };
    case "global":
    case "global-job":
      if (replicas !== null) {
        throw failure(
          "invalid",
          "replicas can only be used with replicated or replicated-job mode",
        );
      }
      if (flags.has("replicas-max-per-node")) {
        throw failure(
          "invalid",
          "replicas-max-per-node can only be used with replicated or replicated-job mode",
        );
      }
      return name === "global" ? { Global: {} } : { GlobalJob: {} };
    case "replicated-job":
      return { ReplicatedJob: { MaxConcurrent: replicas ?? 1, TotalCompletions: replicas ?? 1 } };
    default:
      throw failure("invalid", `Unknown mode: ${name}, only replicated and global supported`);
  }
}
