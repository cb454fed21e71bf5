/** The labels that schedule the runs of a job and limit their time. */
import { featureLevels } from "../feature-level.ts";
import { type LabelDefinition, label } from "../label-definition.ts";
import * as parse from "../label-parsers.ts";

const common = {
  targets: ["service"],
  change: "live",
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: null,
} as const;

export const schedule: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.schedule",
  parser: parse.text,
  default: null,
  access: "free",
  values: "a cron expression with five fields, or a macro such as `@daily`",
  effect: "[Runs a job on a schedule](services.md#jobs).",
});

export const scheduleMissed: LabelDefinition<"run" | "skip"> = label({
  ...common,
  key: "shoal.schedule.missed",
  parser: parse.oneOf("run", "skip"),
  default: "run",
  access: "free",
  values: "`run`, `skip`",
  effect: "Handles a run that was due while the swarm had no leader.",
});

export const scheduleOverlap: LabelDefinition<"skip" | "replace"> = label({
  ...common,
  key: "shoal.schedule.overlap",
  parser: parse.oneOf("skip", "replace"),
  default: "skip",
  access: "free",
  values: "`skip`, `replace`",
  effect: "Handles a run that is due before the previous one has finished.",
});

export const scheduleTimeZone: LabelDefinition<string> = label({
  ...common,
  key: "shoal.schedule.timezone",
  parser: parse.text,
  default: "UTC",
  access: "free",
  values: "a time zone, such as `Europe/Berlin`",
  effect: "Sets the time zone of the schedule.",
});

export const timeout: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.job.timeout",
  renamed: { from: "shoal.timeout", level: featureLevels.labelNames },
  parser: parse.positiveLongDurationMs,
  default: null,
  level: featureLevels.housekeeping,
  access: "free",
  values: "a duration, such as `30m`",
  effect:
    "[Stops a run of a job](services.md#jobs), or the [release steps](updates.md#release-steps) of a service, after this time.",
});
