/** Converts task specs to and from Docker's JSON. */

import { errorMessage, failure } from "../../lib/errors.ts";
import { defaultRestart } from "../../model/defaults.ts";
import { planInterfaces, validateEndpointOptions } from "../../model/endpoint-options.ts";
import { logDrivers } from "../../model/log-options.ts";
import type { GenericReservation, Limits } from "../../model/resources.ts";
import type {
  NetworkAttachmentSpec,
  Placement,
  RestartPolicy,
  TaskSpec,
} from "../../model/task.ts";
import { readContainerSpec, writeContainerSpec } from "./container-spec.ts";
import { writeGenericResource } from "./generic-resource.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";

/**
 * Reads the `TaskTemplate` of a service. `legacyNetworks` are the service-level networks, which
 * apply if the task specifies none.
 */
export function readTaskSpec(
  service: GoJsonReader,
  legacyNetworks: readonly NetworkAttachmentSpec[],
): TaskSpec {
  const task = service.object("TaskTemplate") ?? GoJsonReader.root(null, "service", "ServiceSpec");
  task.rejectIfSet("PluginSpec", "plugin tasks");
  task.rejectIfSet("NetworkAttachmentSpec", "network attachment tasks");
  const runtime = task.text("Runtime");
  if (runtime !== "" && runtime !== "container") {
    throw task.unsupported(`runtime ${runtime} is not supported yet`);
  }
  const networks = readNetworks(task);
  const resources = task.object("Resources");
  const spec: TaskSpec = {
    container: readContainerSpec(task),
    limits: resources === null ? null : readLimits(resources),
    ...readReservations(resources),
    restart: readRestartPolicy(task),
    placement: readPlacement(task),
    networks: networks.length > 0 ? networks : legacyNetworks,
    logDriver: readLogDriver(task),
    forceUpdate: task.number("ForceUpdate", "uint64"),
  };
  resources?.rejectUnknownFields();
  task.rejectUnknownFields();
  return spec;
}

/**
 * Converts a task spec to Docker's JSON. If `includeDefaults` is true, unset options are filled
 * with their default values.
 */
export function writeTaskSpec(spec: TaskSpec, includeDefaults: boolean): Record<string, unknown> {
  const restart = includeDefaults ? withDefaults(spec.restart) : spec.restart;
  // Templates such as {{.Placement.Constraints}} fail if the object is missing.
  const unset = includeDefaults ? {} : null;
  return omitNull({
    ContainerSpec: writeContainerSpec(spec.container, includeDefaults),
    Resources: writeResources(spec) ?? unset,
    RestartPolicy: restart === null ? null : writeRestartPolicy(restart),
    Placement: spec.placement === null ? unset : writePlacement(spec.placement),
    Networks:
      spec.networks.length === 0
        ? null
        : spec.networks.map((network) => ({
            Target: network.target,
            ...omitEmpty({ Aliases: network.aliases, DriverOpts: network.driverOptions }),
          })),
    LogDriver:
      spec.logDriver === null
        ? null
        : { Name: spec.logDriver.name, ...omitEmpty({ Options: spec.logDriver.options }) },
    ForceUpdate: spec.forceUpdate,
  });
}

/** Reads the `Networks` field of a task, or of a service for older clients. */
export function readNetworks(fields: GoJsonReader): readonly NetworkAttachmentSpec[] {
  const networks = fields.objects("Networks", (network): NetworkAttachmentSpec => {
    const driverOptions = network.textMap("DriverOpts");
    validateEndpointOptions(driverOptions);
    const attachment = { target: network.text("Target"), aliases: network.strings("Aliases") };
    network.rejectUnknownFields();
    return Object.keys(driverOptions).length === 0 ? attachment : { ...attachment, driverOptions };
  });
  try {
    planInterfaces(
      networks.map(({ driverOptions = {} }) => driverOptions),
      {},
    );
  } catch (error) {
    throw failure("invalid", errorMessage(error), error);
  }
  return networks;
}

function readLimits(resources: GoJsonReader): Limits | null {
  const limits = resources.object("Limits");
  const swapBytes = resources.numberOrNull("SwapBytes");
  const swappiness = resources.numberOrNull("MemorySwappiness");
  if (limits === null && swapBytes === null && swappiness === null) return null;
  const parsed = {
    nanoCpus: limits?.number("NanoCPUs") ?? 0,
    memoryBytes: limits?.number("MemoryBytes") ?? 0,
    pids: limits?.number("Pids") ?? 0,
    ...(swapBytes !== null && { swapBytes }),
    ...(swappiness !== null && { swappiness }),
  };
  limits?.rejectUnknownFields();
  return parsed;
}

function readReservations(
  resources: GoJsonReader | null,
): Pick<TaskSpec, "reservations" | "genericReservations"> {
  const reservations = resources?.object("Reservations") ?? null;
  if (reservations === null) return { reservations: null, genericReservations: [] };
  const parsed = {
    reservations: {
      nanoCpus: reservations.number("NanoCPUs"),
      memoryBytes: reservations.number("MemoryBytes"),
    },
    genericReservations: reservations.objects("GenericResources", readGenericReservation),
  };
  reservations.rejectUnknownFields();
  return parsed;
}

function readGenericReservation(resource: GoJsonReader): GenericReservation {
  const named = resource.object("NamedResourceSpec");
  if (named !== null) {
    const parsed = { kind: named.text("Kind"), value: 1, name: named.text("Value") };
    named.rejectUnknownFields();
    resource.rejectUnknownFields();
    return parsed;
  }
  const discrete = resource.object("DiscreteResourceSpec");
  const reservation = { kind: discrete?.text("Kind") ?? "", value: discrete?.number("Value") ?? 0 };
  discrete?.rejectUnknownFields();
  resource.rejectUnknownFields();
  return reservation;
}

function writeResources({ limits, reservations, genericReservations }: TaskSpec): object | null {
  if (limits === null && reservations === null) return null;
  return omitNull({
    Limits:
      limits &&
      omitEmpty({
        NanoCPUs: limits.nanoCpus,
        MemoryBytes: limits.memoryBytes,
        Pids: limits.pids,
      }),
    SwapBytes: limits?.swapBytes ?? null,
    MemorySwappiness: limits?.swappiness ?? null,
    Reservations:
      reservations &&
      omitEmpty({
        NanoCPUs: reservations.nanoCpus,
        MemoryBytes: reservations.memoryBytes,
        GenericResources: genericReservations.map(({ kind, value, name }) =>
          writeGenericResource(
            name === undefined ? { kind, value, name: null } : { kind, value: null, name },
          ),
        ),
      }),
  });
}

function readRestartPolicy(task: GoJsonReader): RestartPolicy | null {
  const policy = task.object("RestartPolicy");
  if (policy === null) return null;
  const condition = policy.text("Condition");
  if (!["", "none", "on-failure", "any"].includes(condition)) {
    throw failure("invalid", `invalid RestartCondition: "${condition}"`);
  }
  const parsed: RestartPolicy = {
    condition: condition === "" ? "any" : (condition as RestartPolicy["condition"]),
    delayNs: policy.numberOrNull("Delay"),
    maxAttempts: policy.numberOrNull("MaxAttempts", "uint64"),
    windowNs: policy.numberOrNull("Window"),
  };
  policy.rejectUnknownFields();
  return parsed;
}

/** Fills unset fields with their defaults. As in Docker, an unset window stays unset. */
function withDefaults(policy: RestartPolicy | null): RestartPolicy {
  return {
    condition: policy?.condition ?? defaultRestart.condition,
    delayNs: policy?.delayNs ?? defaultRestart.delayNs,
    maxAttempts: policy?.maxAttempts ?? defaultRestart.maxAttempts,
    windowNs: policy?.windowNs ?? null,
  };
}

function writeRestartPolicy(policy: RestartPolicy): object {
  return omitNull({
    Condition: policy.condition,
    Delay: policy.delayNs,
    MaxAttempts: policy.maxAttempts,
    Window: policy.windowNs,
  });
}

function readPlacement(task: GoJsonReader): Placement | null {
  const placement = task.object("Placement");
  if (placement === null) return null;
  const parsed: Placement = {
    constraints: placement.strings("Constraints"),
    spreadOver: placement.objects("Preferences", readSpread),
    maxReplicas: placement.number("MaxReplicas", "uint64"),
    platforms: placement.objects("Platforms", (platform) => {
      const parsedPlatform = {
        os: platform.text("OS"),
        architecture: platform.text("Architecture"),
      };
      platform.rejectIfSet("Variant", "platform variants");
      platform.rejectUnknownFields();
      return parsedPlatform;
    }),
  };
  placement.rejectUnknownFields();
  return parsed;
}

function readSpread(preference: GoJsonReader): string {
  const spread = preference.object("Spread");
  preference.rejectUnknownFields();
  if (spread === null)
    throw failure("invalid", "unknown placement preference: only spread is supported");
  const descriptor = spread.text("SpreadDescriptor");
  spread.rejectUnknownFields();
  return descriptor;
}

function writePlacement(placement: Placement): object {
  return omitEmpty({
    Constraints: placement.constraints,
    Preferences: placement.spreadOver.map((descriptor) => ({
      Spread: { SpreadDescriptor: descriptor },
    })),
    MaxReplicas: placement.maxReplicas,
    Platforms: placement.platforms.map(({ os, architecture }) =>
      omitEmpty({ Architecture: architecture, OS: os }),
    ),
  });
}

function readLogDriver(task: GoJsonReader): TaskSpec["logDriver"] {
  const driver = task.object("LogDriver");
  if (driver === null) return null;
  const name = driver.text("Name");
  // An empty name selects the node's default.
  if (!["", "none", ...logDrivers].includes(name)) {
    throw driver.unsupported(
      `log driver ${name} is not supported (${logDrivers.join(", ")} and none are)`,
    );
  }
  const options = driver.textMap("Options");
  driver.rejectUnknownFields();
  return { name, options };
}
