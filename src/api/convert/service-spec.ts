/**
 * Converts a service spec to and from Docker's JSON. The conversion must be lossless, because the
 * Docker CLI updates a service by reading, editing and resending the whole spec.
 */

import { failure } from "../../lib/errors.ts";
import type { ConfigKind } from "../../model/default-order.ts";
import { defaultUpdate } from "../../model/defaults.ts";
import type { PublishedPort } from "../../model/port.ts";
import {
  isJob,
  type ServiceMode,
  type ServiceSpec,
  type UpdateConfig,
} from "../../model/service.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty } from "./omit-empty.ts";
import { readNetworks, readTaskSpec, writeTaskSpec } from "./task-spec.ts";

/**
 * Reads the body of `service create` and `service update`. Throws ShoalError("invalid") for a
 * malformed body and ShoalError("not-implemented") for an unsupported option.
 */
export function readServiceSpec(body: unknown, operation: string): ServiceSpec {
  const fields = GoJsonReader.root(body, operation, "ServiceSpec");
  const legacyNetworks = readNetworks(fields);
  const task = readTaskSpec(fields, legacyNetworks);
  const spec: ServiceSpec = {
    name: fields.text("Name"),
    labels: fields.textMap("Labels"),
    mode: readMode(fields),
    task,
    ...(legacyNetworks.length > 0 &&
      task.networks === legacyNetworks && { hasLegacyNetworks: true }),
    update: readUpdateConfig(fields, "UpdateConfig", "update"),
    rollback: readUpdateConfig(fields, "RollbackConfig", "rollback"),
    ...readEndpointSpec(fields),
  };
  fields.rejectUnknownFields();
  return spec;
}

/**
 * Converts a spec to Docker's JSON. If `includeDefaults` is true, unset options are filled with
 * their default values.
 */
export function writeServiceSpec(spec: ServiceSpec, includeDefaults: boolean): object {
  // Jobs cannot have an update config. A default one would be rejected when a client sends the spec
  // back.
  const config = includeDefaults && !isJob(spec) ? defaultUpdate : null;
  const update = spec.update ?? config;
  const rollback = spec.rollback ?? config;
  const endpoint = writeEndpointSpec(spec, includeDefaults);
  const task = writeTaskSpec(spec.task, includeDefaults);
  return {
    Name: spec.name,
    Labels: spec.labels,
    TaskTemplate: { ...task, Runtime: "container" },
    ...(spec.hasLegacyNetworks && { Networks: task["Networks"] }),
    Mode: writeMode(spec.mode),
    ...(update !== null && { UpdateConfig: writeUpdateConfig(update) }),
    ...(rollback !== null && { RollbackConfig: writeUpdateConfig(rollback) }),
    ...(endpoint !== null && { EndpointSpec: endpoint }),
  };
}

function readMode(fields: GoJsonReader): ServiceMode {
  const mode = fields.object("Mode");
  const specified = Object.entries(modeReaders).flatMap(([name, read]) => {
    const found = mode?.object(name) ?? null;
    return found === null ? [] : [{ found, read }];
  });
  mode?.rejectUnknownFields();
  const [first, ...others] = specified;
  if (others.length > 0) throw failure("invalid", "must specify only one service mode");
  if (first === undefined) return { kind: "replicated", replicas: 1 };
  const read = first.read(first.found);
  first.found.rejectUnknownFields();
  return read;
}

/** The reader for each field of `Mode`. The readers apply Docker's defaults. */
const modeReaders: Readonly<Record<string, (fields: GoJsonReader) => ServiceMode>> = {
  Replicated: (fields) => ({
    kind: "replicated",
    replicas: fields.numberOrNull("Replicas", "uint64") ?? 1,
  }),
  Global: () => ({ kind: "global" }),
  ReplicatedJob(fields) {
    const maxConcurrent = fields.numberOrNull("MaxConcurrent", "uint64") ?? 1;
    const total = fields.numberOrNull("TotalCompletions", "uint64");
    return { kind: "replicated-job", maxConcurrent, totalCompletions: total ?? maxConcurrent };
  },
  GlobalJob: () => ({ kind: "global-job" }),
};

function writeMode(mode: ServiceMode): object {
  switch (mode.kind) {
    case "replicated":
      return { Replicated: { Replicas: mode.replicas } };
    case "global":
      return { Global: {} };
    case "replicated-job":
      return {
        ReplicatedJob: {
          MaxConcurrent: mode.maxConcurrent,
          TotalCompletions: mode.totalCompletions,
        },
      };
    case "global-job":
      return { GlobalJob: {} };
    default:
      return mode satisfies never;
  }
}

function readUpdateConfig(
  fields: GoJsonReader,
  name: string,
  operation: "update" | "rollback",
): UpdateConfig | null {
  const config = fields.object(name);
  if (config === null) return null;
  const monitorNs = config.number("Monitor");
  const parsed: UpdateConfig = {
    parallelism: config.number("Parallelism", "uint64"),
    delayNs: config.number("Delay"),
    failureAction: parseChoice(
      config.text("FailureAction"),
      ["pause", "continue", "rollback"],
      (text) => `unrecognized ${operation} failure action ${text}`,
    ),
    // As in Docker, zero selects the default monitor period.
    monitorNs: monitorNs === 0 ? defaultUpdate.monitorNs : monitorNs,
    maxFailureRatio: config.number("MaxFailureRatio", "float64"),
    order: parseChoice(
      config.text("Order"),
      ["stop-first", "start-first"],
      (text) => `unrecognized ${operation} order ${text}`,
    ),
  };
  config.rejectUnknownFields();
  return parsed;
}

/** Returns the configurations of a valid spec that have no order, which `readServiceSpec` fills in. */
export function listOrderless(body: unknown): readonly ConfigKind[] {
  const fields = GoJsonReader.root(body, "service create", "ServiceSpec");
  const names = { update: "UpdateConfig", rollback: "RollbackConfig" };
  return (["update", "rollback"] as const).filter(
    (kind) => fields.object(names[kind])?.text("Order") === "",
  );
}

function writeUpdateConfig(config: UpdateConfig): object {
  return {
    Parallelism: config.parallelism,
    ...omitEmpty({ Delay: config.delayNs }),
    FailureAction: config.failureAction,
    Monitor: config.monitorNs,
    MaxFailureRatio: config.maxFailureRatio,
    Order: config.order,
  };
}

function readEndpointSpec(fields: GoJsonReader): Pick<ServiceSpec, "endpointMode" | "ports"> {
  const endpoint = fields.object("EndpointSpec");
  if (endpoint === null) return { endpointMode: null, ports: [] };
  const ports = endpoint.objects("Ports", readPort);
  const mode = endpoint.text("Mode").toLowerCase();
  endpoint.rejectUnknownFields();
  // dockerd reports the default mode too, and Traefik ignores virtual IPs without it.
  const endpointMode =
    mode === ""
      ? "vip"
      : parseChoice<"vip" | "dnsrr">(
          mode,
          ["vip", "dnsrr"],
          (text) => `invalid resolution mode: "${text}"`,
        );
  return { endpointMode, ports };
}

function readPort(port: GoJsonReader): PublishedPort {
  const parsed: PublishedPort = {
    name: port.text("Name"),
    protocol: parseChoice(
      port.text("Protocol").toLowerCase(),
      ["tcp", "udp", "sctp"],
      (text) => `invalid protocol "${text}"`,
    ),
    target: port.number("TargetPort", "uint64"),
    published: port.number("PublishedPort", "uint64"),
    mode: parseChoice(
      port.text("PublishMode").toLowerCase(),
      ["ingress", "host"],
      (text) => `invalid PublishMode "${text}"`,
    ),
  };
  port.rejectUnknownFields();
  return parsed;
}

/** Converts the endpoint spec to Docker's JSON. Returns null if it has neither a mode nor ports. */
export function writeEndpointSpec(
  spec: Pick<ServiceSpec, "endpointMode" | "ports">,
  includeDefaults: boolean,
): object | null {
  const mode = spec.endpointMode ?? (includeDefaults ? "vip" : null);
  if (mode === null && spec.ports.length === 0) return null;
  return omitEmpty({ Mode: mode, Ports: spec.ports.map(writePort) });
}

/** Converts a published port to Docker's JSON. */
export function writePort(port: PublishedPort): object {
  return omitEmpty({
    Name: port.name,
    Protocol: port.protocol,
    TargetPort: port.target,
    PublishedPort: port.published,
    PublishMode: port.mode,
  });
}

/**
 * Returns `text` if it is one of `choices`, or the first choice if it is empty. Throws otherwise.
 */
function parseChoice<T extends string>(
  text: string,
  choices: readonly [T, ...T[]],
  formatError: (text: string) => string,
): T {
  if (text === "") return choices[0];
  const found = choices.find((choice) => choice === text);
  if (found === undefined) throw failure("invalid", formatError(text));
  return found;
}
