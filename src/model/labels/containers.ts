/** The labels for the devices, the runtime, the ports and the secrets of containers. */

import { type ContainerOptions, containerOptions as optionsParser } from "../container-options.ts";
import { type DeviceReservation, deviceReservations } from "../device-reservations.ts";
import { featureLevels } from "../feature-level.ts";
import { type LabelDefinition, label } from "../label-definition.ts";
import * as parse from "../label-parsers.ts";

const common = {
  targets: ["service"],
} as const;

export const devices: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.devices",
  parser: parse.text,
  default: null,
  change: "next-task",
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: featureLevels.secrets,
  access: "checked",
  values: "a list of devices, such as `/dev/fuse`",
  effect: "[Gives each task these devices](services.md#devices-and-gpus).",
});

export const reserveDevices: LabelDefinition<readonly DeviceReservation[] | null> = label({
  ...common,
  key: "shoal.reserve-devices",
  parser: deviceReservations,
  default: null,
  change: "replaces-task",
  level: featureLevels.runtimes,
  withOlderManager: "refused",
  nodeLevel: featureLevels.runtimes,
  access: "checked",
  values: "a list of KIND:COUNT, KIND=NAME or KIND=all, such as `gpu:1` or `nvidia.com/gpu=0`",
  effect: "[Reserves GPUs](containers.md#gpus) or other CDI devices for each task.",
});

export const runtime: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.runtime",
  parser: parse.runtimeName,
  default: null,
  change: "replaces-task",
  level: featureLevels.runtimes,
  withOlderManager: "refused",
  nodeLevel: featureLevels.runtimes,
  access: "checked",
  values: "the name of an OCI runtime, such as `crun`",
  effect:
    "Runs the tasks with [this runtime](containers.md#other-oci-runtimes), on nodes that have it.",
});

export const storageSize: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.storage-opt.size",
  parser: parse.mebibytesOrMore,
  default: null,
  change: "replaces-task",
  level: featureLevels.recovery,
  withOlderManager: "refused",
  nodeLevel: featureLevels.recovery,
  access: "free",
  soakValue: "1g",
  values: "a size of at least `1m`, such as `10g`",
  effect:
    "Kills a task whose [writable layer](disk-space.md#limit-what-a-task-writes) grows beyond this size.",
});

export const containerOptions: LabelDefinition<ContainerOptions | null> = label({
  ...common,
  key: "shoal.container",
  parser: optionsParser,
  default: null,
  change: "replaces-task",
  level: featureLevels.projects,
  withOlderManager: "refused",
  nodeLevel: featureLevels.projects,
  access: "checked",
  soakValue: '{"shm_size":134217728}',
  values: 'a JSON object, such as `{"shm_size":268435456}`',
  effect:
    "Sets the [container options](containers.md#container-options-of-a-service) that a service spec has no field for.",
});

export const publish: LabelDefinition<"nat" | "keep" | "local"> = label({
  ...common,
  key: "shoal.publish",
  parser: parse.oneOf("nat", "keep", "local"),
  default: "nat",
  change: "live",
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: featureLevels.secrets,
  access: "free",
  neutralValue: "nat",
  hasPortSuffix: true,
  soakValue: "keep",
  values: "`nat`, `keep`, `local`",
  effect:
    "Sets whether tasks see [the client's address](networks.md#published-ports). `shoal.publish.8080` applies to one published port.",
});

export const secretEnv: LabelDefinition<readonly parse.SecretEnvEntry[] | null> = label({
  ...common,
  key: "shoal.secret-env",
  parser: parse.secretEnv,
  default: null,
  change: "replaces-task",
  level: featureLevels.accessControl,
  withOlderManager: "refused",
  nodeLevel: featureLevels.accessControl,
  // The label can name only the secrets of its service, which have their own rule.
  access: "free",
  values: "a list of VARIABLE=TARGET, such as `PGPASSWORD=db_password`",
  effect:
    "[Sets environment variables from secrets](services.md#secrets-as-environment-variables).",
});

export const renew: LabelDefinition<"auto" | "off"> = label({
  ...common,
  key: "shoal.renew",
  parser: parse.autoOrOff,
  default: "off",
  targets: ["secret", "config"],
  change: "live",
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: null,
  access: "free",
  values: "`auto`, `off`",
  effect: "[Allows new content](services.md#secrets-and-configs) under the same name.",
});

export const build: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.build",
  parser: parse.text,
  default: null,
  targets: ["container"],
  change: "live",
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: null,
  access: "admin",
  isInternal: true,
  values: "text",
  effect: "Shoal sets it on the containers of a build.",
});
