/** The labels that decide when tasks start, and how an update judges them. */
import { featureLevels } from "../feature-level.ts";
import { type LabelDefinition, label } from "../label-definition.ts";
import * as parse from "../label-parsers.ts";
import { type ProbeAddress, probeAddress } from "../probe-address.ts";
import { type ReleaseStep, releaseSteps } from "../release-steps.ts";

const common = {
  targets: ["service"],
  change: "live",
  level: featureLevels.delivery,
  withOlderManager: "refused",
  nodeLevel: null,
} as const;

export const canary: LabelDefinition<parse.CanarySize | null> = label({
  ...common,
  key: "shoal.canary",
  parser: parse.canarySize,
  default: null,
  access: "free",
  values: "a number of tasks or a share of the replicas, such as `1` or `10%`",
  effect: "Starts each update with [canaries](updates.md#canaries).",
});

export const canaryCheck: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.canary.check",
  parser: parse.serviceName,
  default: null,
  access: "checked",
  values: "the name of a job, such as `smoke`",
  effect: "Runs this job against the canaries, and aborts the update if it fails.",
});

export const canaryPromote: LabelDefinition<"manual" | number | null> = label({
  ...common,
  key: "shoal.canary.promote",
  parser: parse.manualOrDurationMs,
  default: null,
  access: "free",
  values: "`manual`, or a duration such as `10m`",
  effect:
    "Promotes the canaries after this time without a failure. Without it, promotion is manual unless there is a check job.",
});

export const canaryTraffic: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.canary.traffic",
  parser: parse.percentage,
  default: null,
  access: "free",
  values: "a percentage from `0%` to `100%`",
  effect:
    "Sets the canaries' share of HTTP requests and of new connections. Without it, every task gets an equal share.",
});

export const health: LabelDefinition<ProbeAddress | null> = label({
  ...common,
  key: "shoal.health",
  parser: probeAddress,
  default: null,
  change: "replaces-task",
  nodeLevel: featureLevels.delivery,
  // Probes connect only to the task's own loopback interface.
  access: "free",
  soakValue: "tcp://:80",
  values: "an address such as `http://:8080/path`, `https://:8443/path` or `tcp://:5432`",
  effect:
    "[A health check that the node makes](services.md#health-and-readiness-checks), for images without a shell.",
});

export const ready: LabelDefinition<ProbeAddress | null> = label({
  ...common,
  key: "shoal.ready",
  parser: probeAddress,
  default: null,
  change: "replaces-task",
  nodeLevel: featureLevels.delivery,
  access: "free",
  values: "an address such as `http://:8080/path`, `https://:8443/path` or `tcp://:5432`",
  effect:
    "[Takes a task out of load balancing](services.md#health-and-readiness-checks) while this check fails.",
});

export const readyInterval: LabelDefinition<number> = label({
  ...common,
  key: "shoal.ready.interval",
  parser: parse.positiveDurationMs,
  default: "2s",
  change: "replaces-task",
  nodeLevel: featureLevels.delivery,
  access: "free",
  values: "a duration of at least `100ms`",
  effect: "The time between readiness checks.",
});

export const dependsOn: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.depends_on",
  parser: parse.text,
  default: null,
  level: featureLevels.secrets,
  withOlderManager: "warning",
  access: "free",
  values: "a list of `NAME`, `NAME:healthy` or `NAME:completed`",
  effect: "[Delays the start of tasks](services.md#startup-order) until these services are ready.",
});

export const preStart: LabelDefinition<readonly ReleaseStep[] | null> = label({
  ...common,
  key: "shoal.pre_start",
  parser: releaseSteps,
  default: null,
  change: "replaces-task",
  level: featureLevels.releases,
  // A deployer may choose every image, command and user. A step inherits its other settings from
  // the service, whose whole spec is checked.
  access: "free",
  isConfidential: true,
  values: 'a JSON list of steps, such as `[{"command":["./migrate"]}]`',
  effect: "Runs [release steps](updates.md#release-steps) once, before an update replaces a task.",
});

export const restartMaxDelay: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.restart.max-delay",
  renamed: { from: "shoal.restart.delay_max", level: featureLevels.labelNames },
  parser: parse.positiveDurationMs,
  default: null,
  level: featureLevels.secrets,
  withOlderManager: "warning",
  access: "free",
  soakValue: "2s",
  values: "a duration, such as `5m`",
  effect:
    "[Doubles the restart delay](services.md#restart-backoff) after each failure, up to this value.",
});
