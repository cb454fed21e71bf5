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
import { normalizeCapabilities, omitEmpty } from "../specs/service-values.ts";
import { parseKeyValuePairs, splitShellWords } from "../specs/values.ts";
import type { Environment } from "./docker-config.ts";
import type { Flags } from "./flag.ts";
import { cut } from "./go-values.ts";
import { parseMount } from "./service-mount.ts";
import { parsePorts } from "./service-ports.ts";
import {
  type FileKind,
  familiarImage,
  type NetworkArgument,
  parseFileReference,
  parseGenericResources,
  parseNameServer,
  parseNetwork,
  parsePreference,
  parseSearchDomain,
  parseUlimit,
  sortedBy,
  toHostsLine,
} from "./service-values.ts";

type Ulimit = NonNullable<ContainerSpecJson["Ulimits"]>[number];

const healthDurations = {
  "health-interval": "Interval",
  "health-timeout": "Timeout",
  "health-start-period": "StartPeriod",
  "health-start-interval": "StartInterval",
} as const;
const healthFlags = ["health-cmd", "health-retries", ...Object.keys(healthDurations)];

/** The IDs of the objects that the flags name. An object that does not exist has no entry. */
export type ObjectIds = Readonly<Record<"network" | FileKind, ReadonlyMap<string, string>>>;

/** The inputs for a spec that do not come directly from flags. */
export interface SpecContext {
  readonly ids: ObjectIds;
  /** The lines of --env-file, which --env overrides. */
  readonly fileEnv?: readonly string[];
  /** The caller's environment, which supplies the value for `--env NAME`. */
  readonly env: Environment;
}

/** Builds the spec of a new service. Throws `invalid` with Docker's error messages. */
export function createSpec(
  image: string,
  args: readonly string[],
  flags: Flags,
  context: SpecContext,
): ServiceSpecJson {
  const mode = parseServiceMode(flags);
  const update = updateConfig(flags, "update", undefined);
  const rollback = updateConfig(flags, "rollback", undefined);
  if ((mode.ReplicatedJob ?? mode.GlobalJob) && (update ?? rollback)) {
    throw failure("invalid", "update and rollback configuration is not supported for jobs");
  }
  const generic = parseGenericResources(flags.list("generic-resource"));
  const networks = flags
    .list("network")
    .map((text) => networkAttachment(parseNetwork(text), context.ids));
  const restart = restartPolicy(flags, undefined);
  const logging = logDriver(flags, context.env);
  return {
    ...omitEmpty({ Name: flags.text("name") ?? "" }),
    Labels: parseKeyValuePairs(flags.list("label")),
    TaskTemplate: {
      ContainerSpec: containerSpec(image, args, flags, context),
      Resources: resources(flags, { Reservations: { GenericResources: generic } }),
      ...(restart === undefined ? {} : { RestartPolicy: restart }),
      Placement: placement(flags),
      ...omitEmpty({ Networks: sortedBy(networks, ({ Target }) => Target) }),
      ...(logging === undefined ? {} : { LogDriver: logging }),
      ForceUpdate: 0,
    },
    Mode: mode,
    ...(update === undefined ? {} : { UpdateConfig: update }),
    ...(rollback === undefined ? {} : { RollbackConfig: rollback }),
    EndpointSpec: omitEmpty({
      Mode: (flags.text("endpoint-mode") ?? "vip").toLowerCase(),
      Ports: flags.list("publish").flatMap(parsePorts),
    }),
  };
}

/** Applies the --limit-*, --memory-* and --reserve-* flags to the current resources. */
export function resources(
  flags: Flags,
  current: TaskTemplateJson["Resources"],
): NonNullable<TaskTemplateJson["Resources"]> {
  const { Limits: limits, Reservations: reservations } = current ?? {};
  const swapBytes = flags.text("memory-swap") === "-1" ? -1 : flags.bytes("memory-swap");
  const swappiness = flags.number("memory-swappiness");
  return {
    ...current,
    ...(swapBytes !== null && { SwapBytes: swapBytes }),
    ...(swappiness !== null && { MemorySwappiness: swappiness }),
    Limits: omitEmpty({
      ...limits,
      NanoCPUs: flags.nanoCpus("limit-cpu") ?? limits?.NanoCPUs ?? 0,
      MemoryBytes: flags.bytes("limit-memory") ?? limits?.MemoryBytes ?? 0,
      Pids: flags.number("limit-pids") ?? limits?.Pids ?? 0,
    }),
    Reservations: omitEmpty({
      ...reservations,
      NanoCPUs: flags.nanoCpus("reserve-cpu") ?? reservations?.NanoCPUs ?? 0,
      MemoryBytes: flags.bytes("reserve-memory") ?? reservations?.MemoryBytes ?? 0,
    }),
  };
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
  if (condition !== null) setOrDelete(policy, "Condition", condition);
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
  if (delay !== null) setOrDelete(config, "Delay", delay);
  const monitor = flags.durationNs(`${kind}-monitor`);
  if (monitor !== null) setOrDelete(config, "Monitor", monitor);
  const action = flags.text(`${kind}-failure-action`);
  if (action !== null) setOrDelete(config, "FailureAction", action);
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
  const hasSettings = healthFlags.some((name) => flags.has(name));
  if (flags.isEnabled("no-healthcheck")) {
    if (!hasSettings) return { Test: ["NONE"] };
    throw failure("invalid", "--no-healthcheck conflicts with --health-* options");
  }
  if (!hasSettings && !flags.has("no-healthcheck")) return current;
  const check: NonNullable<ContainerSpecJson["Healthcheck"]> = { ...current };
  if (check.Test?.[0] === "NONE") delete check.Test;
  const command = flags.text("health-cmd");
  if (command !== null) check.Test = command === "" ? [] : ["CMD-SHELL", command];
  for (const [name, field] of Object.entries(healthDurations)) {
    const ns = flags.durationNs(name);
    if (ns !== null) check[field] = ns;
  }
  const retries = flags.number("health-retries");
  if (retries !== null) check.Retries = retries;
  return omitEmpty(check);
}

/**
 * Returns the log driver settings, or undefined if --log-driver is not set. Throws `invalid` for
 * options without a driver.
 */
export function logDriver(flags: Flags, env: Environment): TaskTemplateJson["LogDriver"] {
  const name = flags.text("log-driver") ?? "";
  const options = flags.list("log-opt").map((entry) => withCallerValue(entry, env));
  if (name !== "") return omitEmpty({ Name: name, Options: parseKeyValuePairs(options) });
  if (options.length === 0) return undefined;
  throw failure(
    "invalid",
    "--log-opt has no effect without --log-driver: name the driver and all of its options",
  );
}

/** Completes a bare `NAME` with the caller's value. If the caller has none, it stays bare. */
export function withCallerValue(entry: string, env: Environment): string {
  const isSet = !entry.includes("=") && Object.hasOwn(env, entry) && env[entry] !== undefined;
  return isSet ? `${entry}=${env[entry]}` : entry;
}

export function networkAttachment(
  { name, aliases, driverOptions }: NetworkArgument,
  ids: ObjectIds,
): NonNullable<TaskTemplateJson["Networks"]>[number] & { Target: string } {
  return {
    Target: ids.network.get(name) ?? name,
    ...omitEmpty({ Aliases: [...aliases], DriverOpts: { ...driverOptions } }),
  };
}

export function secretReferences(
  values: readonly string[],
  ids: ObjectIds,
): NonNullable<ContainerSpecJson["Secrets"]> {
  return fileReferences("secret", values, ids).map(({ id, source, file }) => ({
    File: file,
    SecretID: id,
    SecretName: source,
  }));
}

export function configReferences(
  values: readonly string[],
  ids: ObjectIds,
): NonNullable<ContainerSpecJson["Configs"]> {
  return fileReferences("config", values, ids).map(({ id, source, file }) => ({
    File: file,
    ConfigID: id,
    ConfigName: source,
  }));
}

/** Returns normalized capabilities in order. `ALL` makes the others redundant. */
export function capabilityList(names: readonly string[]): string[] {
  return names.includes("ALL") ? ["ALL"] : names.filter((name) => name !== "RESET").sort();
}

/** Returns the last limit of each name, in the order of the names. */
export function ulimitList(limits: readonly Ulimit[]): Ulimit[] {
  const byName = new Map(limits.map((limit) => [limit.Name, limit]));
  return sortedBy([...byName.values()], ({ Name }) => Name);
}

/** Sets a field, or deletes it if the value is zero or empty, like Go's omitempty. */
export function setOrDelete<T extends object, K extends keyof T>(
  target: T,
  key: K,
  value: T[K],
): void {
  if ("value" in omitEmpty({ value })) target[key] = value;
  else delete target[key];
}

function fileReferences(kind: FileKind, values: readonly string[], ids: ObjectIds) {
  const references = values.map((text) => parseFileReference(kind, text));
  const targets = new Set<string>();
  for (const { source, file } of references) {
    if (targets.has(file.Name)) {
      throw failure("invalid", `duplicate ${kind} target for ${source} not allowed`);
    }
    targets.add(file.Name);
  }
  return references.map((reference) => {
    const id = ids[kind].get(reference.source);
    if (id === undefined) throw failure("not-found", `${kind} not found: ${reference.source}`);
    return { ...reference, id };
  });
}

/** Returns the last entry of each variable. A bare name in a file needs the caller's value. */
function environment(flags: Flags, { fileEnv = [], env }: SpecContext): string[] {
  const entries = [
    ...fileEnv.map((line) => withCallerValue(line, env)).filter((line) => line.includes("=")),
    ...flags.list("env").map((entry) => withCallerValue(entry, env)),
  ];
  const byName = new Map<string, string>();
  for (const entry of entries) {
    const [name] = cut(entry, "=");
    byName.delete(name);
    byName.set(name, entry);
  }
  return [...byName.values()];
}

/** Unlike in an update, an empty command and zero retries count as not set. */
function initialHealthcheck(flags: Flags): ContainerSpecJson["Healthcheck"] {
  const hasSettings =
    Boolean(flags.text("health-cmd") || flags.number("health-retries")) ||
    Object.keys(healthDurations).some((name) => flags.has(name));
  if (hasSettings) return healthcheck(flags, undefined);
  return flags.isEnabled("no-healthcheck") ? { Test: ["NONE"] } : undefined;
}

function containerSpec(
  image: string,
  args: readonly string[],
  flags: Flags,
  context: SpecContext,
): ContainerSpecJson {
  const gracePeriodNs = flags.durationNs("stop-grace-period");
  const entrypoint = flags.text("entrypoint");
  const health = initialHealthcheck(flags);
  const added = capabilityList(normalizeCapabilities(flags.list("cap-add")));
  const dropped = capabilityList(normalizeCapabilities(flags.list("cap-drop")));
  return {
    ...omitEmpty({
      Image: familiarImage(image),
      Labels: parseKeyValuePairs(flags.list("container-label")),
      Command: entrypoint === null ? [] : splitShellWords(entrypoint),
      Args: [...args],
      Hostname: flags.text("hostname") ?? "",
      Env: environment(flags, context),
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
      Secrets: secretReferences(flags.list("secret"), context.ids),
      Configs: configReferences(flags.list("config"), context.ids),
      CapabilityAdd: added,
      CapabilityDrop: dropped.filter((name) => !added.includes(name)),
      Ulimits: ulimitList(flags.list("ulimit").map(parseUlimit)),
      OomScoreAdj: flags.number("oom-score-adj") ?? 0,
    }),
    ...(gracePeriodNs === null ? {} : { StopGracePeriod: gracePeriodNs }),
    ...(health === undefined ? {} : { Healthcheck: health }),
    Init: flags.isEnabled("init"),
    DNSConfig: omitEmpty({
      Nameservers: flags.list("dns").map(parseNameServer),
      Search: flags.list("dns-search").map(parseSearchDomain),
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
  if (!["replicated", "global", "replicated-job", "global-job"].includes(name)) {
    throw failure("invalid", `Unknown mode: ${name}, only replicated and global supported`);
  }
  const replicas = flags.number("replicas");
  const maxConcurrent = flags.number("max-concurrent");
  const onlyWith = (flag: string, modes: string): Error =>
    failure("invalid", `${flag} can only be used with ${modes} mode`);
  if (name.startsWith("global")) {
    if (replicas !== null) throw onlyWith("replicas", "replicated or replicated-job");
    if (flags.number("replicas-max-per-node")) {
      throw onlyWith("replicas-max-per-node", "replicated or replicated-job");
    }
  }
  if (name === "replicated-job") {
    const concurrent = maxConcurrent ?? replicas;
    return {
      ReplicatedJob: {
        ...(concurrent === null ? {} : { MaxConcurrent: concurrent }),
        ...(replicas === null ? {} : { TotalCompletions: replicas }),
      },
    };
  }
  if (maxConcurrent !== null) throw onlyWith("max-concurrent", "replicated-job");
  if (name === "replicated") return { Replicated: replicas === null ? {} : { Replicas: replicas } };
  return name === "global" ? { Global: {} } : { GlobalJob: {} };
}
