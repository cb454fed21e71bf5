/** A service's spec from docker's JSON and back. What goes in comes out: docker's command reads, edits and sends the whole. */
import { failure } from "../../lib/errors.ts";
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

/** Reads the body of `service create` and `service update`. Throws ShoalError("invalid") on a wrong shape, ("not-implemented") on an option that does not exist yet. */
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
  fields.done();
  return spec;
}

/** Docker's JSON of a spec. With `defaults`, options that were left open show what they come to. */
export function writeServiceSpec(spec: ServiceSpec, defaults: boolean): object {
  // A job has none, and a client that sends back what it read must not be refused.
  const config = defaults && !isJob(spec) ? defaultUpdate : null;
  const update = spec.update ?? config;
  const rollback = spec.rollback ?? config;
  const endpoint = writeEndpointSpec(spec, defaults);
  const task = writeTaskSpec(spec.task, defaults);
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
  const given = Object.entries(modeReaders).flatMap(([name, read]) => {
    const found = mode?.object(name) ?? null;
    return found === null ? [] : [{ found, read }];
  });
  mode?.done();
  const [first, ...others] = given;
  if (others.length > 0) throw failure("invalid", "must specify only one service mode");
  if (first === undefined) return { kind: "replicated", replicas: 1 };
  const read = first.read(first.found);
  first.found.done();
  return read;
}

/** Each mode by its field, with docker's defaults. */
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
  word: "update" | "rollback",
): UpdateConfig | null {
  const config = fields.object(name);
  if (config === null) return null;
  const monitorNs = config.number("Monitor");
  const read: UpdateConfig = {
    parallelism: config.number("Parallelism", "uint64"),
    delayNs: config.number("Delay"),
    failureAction: oneOf(
      config.text("FailureAction"),
      ["pause", "continue", "rollback"],
      (text) => `unrecognized ${word} failure action ${text}`,
    ),
    // Zero is unset here, as in docker: there is no monitoring for no time.
    monitorNs: monitorNs === 0 ? defaultUpdate.monitorNs : monitorNs,
    maxFailureRatio: config.number("MaxFailureRatio", "float64"),
    order: oneOf(
      config.text("Order"),
      ["stop-first", "start-first"],
      (text) => `unrecognized ${word} order ${text}`,
    ),
  };
  config.done();
  return read;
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
  const ports = endpoint.objects("Ports").map(readPort);
  const mode = endpoint.text("Mode");
  endpoint.done();
  const endpointMode =
    mode === ""
      ? null
      : oneOf<"vip" | "dnsrr">(
          mode,
          ["vip", "dnsrr"],
          (text) => `invalid resolution mode: "${text}"`,
        );
  return { endpointMode, ports };
}

function readPort(port: GoJsonReader): PublishedPort {
  const read: PublishedPort = {
    name: port.text("Name"),
    protocol: oneOf(
      port.text("Protocol").toLowerCase(),
      ["tcp", "udp", "sctp"],
      (text) => `invalid protocol "${text}"`,
    ),
    target: port.number("TargetPort", "uint64"),
    published: port.number("PublishedPort", "uint64"),
    mode: oneOf(
      port.text("PublishMode"),
      ["ingress", "host"],
      (text) => `invalid PublishMode "${text}"`,
    ),
  };
  port.done();
  return read;
}

/** Docker's JSON of how a service is reached; null where nothing was said. */
export function writeEndpointSpec(
  spec: Pick<ServiceSpec, "endpointMode" | "ports">,
  defaults: boolean,
): object | null {
  const mode = spec.endpointMode ?? (defaults ? "vip" : null);
  if (mode === null && spec.ports.length === 0) return null;
  return omitEmpty({ Mode: mode, Ports: spec.ports.map(writePort) });
}

/** Docker's JSON of a published port. */
export function writePort(port: PublishedPort): object {
  return omitEmpty({
    Name: port.name,
    Protocol: port.protocol,
    TargetPort: port.target,
    PublishedPort: port.published,
    PublishMode: port.mode,
  });
}

/** One of the words; the first of them for an empty text. */
function oneOf<T extends string>(
  text: string,
  words: readonly [T, ...T[]],
  refusal: (text: string) => string,
): T {
  if (text === "") return words[0];
  const found = words.find((word) => word === text);
  if (found === undefined) throw failure("invalid", refusal(text));
  return found;
}
