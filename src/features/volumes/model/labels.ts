/** The labels of managed volumes and their backups. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import { type BackupRetention, backupRetention } from "./backup-retention.ts";

const standbyIntervalMs: parse.LabelParser<number> = {
  ...parse.durationMs,
  expected: "a duration of at least 5s, such as 5m",
  parse(value) {
    const ms = parse.durationMs.parse(value);
    return ms !== undefined && ms >= 5_000 ? ms : undefined;
  },
};

const backupSecretName: parse.LabelParser<string> = {
  expected: "the name of a secret that sets RESTIC_REPOSITORY and RESTIC_PASSWORD",
  parse: (text) => (/^[a-zA-Z0-9][\w.-]{0,63}$/.test(text) ? text : undefined),
};

const filesImage: parse.LabelParser<string> = {
  expected: "the name of an image, or none",
  parse: (text) => (parse.referencePattern.test(text) ? text : undefined),
};

const sourceVolumeName: parse.LabelParser<string> = {
  expected: "the full name of a volume that has backups, such as shop_db",
  parse: (text) => (/^[a-zA-Z0-9][\w.-]{1,254}$/.test(text) ? text : undefined),
  explain: (text) => (text.includes("{{") ? "the source cannot be a template" : undefined),
};

const common = {
  targets: ["volume"],
  change: "live",
  withOlderManager: "refused",
  nodeLevel: featureLevels.storage,
} as const;

export const volume: LabelDefinition<"pinned" | "follow"> = label({
  ...common,
  key: "shoal.volume",
  parser: parse.oneOf("pinned", "follow"),
  default: "pinned",
  level: featureLevels.storage,
  access: "free",
  nodeFeature: "managed volumes",
  values: "`pinned`, `follow`",
  effect:
    "Makes the managers [track the volume](../operate/volumes.md), and place its tasks on its node.",
});

export const volumeFiles: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.volume.files",
  parser: filesImage,
  default: null,
  change: "replaces-task",
  level: featureLevels.projects,
  nodeLevel: featureLevels.projects,
  nodeFeature: "project files in volumes",
  // The image is checked like that of an image mount.
  access: "free",
  values: "an image such as `shop_files.conf`, or `none`",
  effect:
    "Places the image's files in the volume, and [keeps what the application wrote](project-files.md#folders-that-the-application-writes). `shoal stack deploy` sets it.",
});

export const volumeFrom: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.volume.from",
  parser: sourceVolumeName,
  default: null,
  level: featureLevels.previews,
  nodeLevel: featureLevels.previews,
  nodeFeature: "volumes that start as a copy",
  access: "checked",
  values: "the full name of a volume, such as `shop_db`",
  effect:
    "Fills a new volume from the [newest backup of another volume](volumes.md#start-a-volume-as-a-copy).",
});

export const volumeMaxDowntime: LabelDefinition<number> = label({
  ...common,
  key: "shoal.volume.max-downtime",
  parser: parse.positiveDurationMs,
  default: "2m",
  level: featureLevels.dataSafety,
  access: "free",
  values: "a duration, such as `15m`",
  effect: "Limits how long a [move keeps the tasks stopped](volume-moves.md#the-downtime-limit).",
});

export const volumeStacks: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.volume.stacks",
  parser: parse.text,
  default: null,
  level: featureLevels.dataSafety,
  withOlderManager: "warning",
  nodeLevel: null,
  // The label only restricts a mount, and the managers replace the value that a user sends.
  access: "free",
  isInternal: true,
  values: "text",
  effect: "Shoal sets it on the mounts that a deployer writes.",
});

export const volumeStandby: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.volume.standby",
  parser: standbyIntervalMs,
  default: null,
  level: featureLevels.storage,
  access: "free",
  values: "a duration of at least `5s`, such as `5m`",
  effect:
    "[Keeps a copy on a second node](../operate/volumes.md), and updates it at this interval.",
});

export const volumeWriters: LabelDefinition<"one" | "many" | null> = label({
  ...common,
  key: "shoal.volume.writers",
  parser: parse.oneOf("one", "many"),
  default: null,
  level: featureLevels.dataSafety,
  nodeLevel: featureLevels.dataSafety,
  access: "free",
  neutralValue: "many",
  values: "`one`, `many`",
  effect: "Whether [only one container](writers.md) at a time may write to the volume.",
});

export const backup: LabelDefinition<string | null> = label({
  ...common,
  key: "shoal.backup",
  targets: ["volume", "swarm"],
  flag: "backup",
  parser: backupSecretName,
  default: null,
  level: featureLevels.storage,
  // A backup secret names a directory of the node, or a server to which the node connects.
  access: "admin",
  values: "the name of a secret, such as `offsite`",
  effect:
    "Backs [the volume](../operate/backups.md) or [the swarm](../operate/swarm-backups.md) up to the restic repository that the secret describes.",
});

export const backupCheck: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.backup.check",
  parser: parse.percentage,
  default: null,
  level: featureLevels.dataSafety,
  access: "admin",
  values: "`0%` to `100%`",
  effect: "The share of the repository's data that each weekly [check](snapshots.md#checks) reads.",
});

export const backupKeep: LabelDefinition<BackupRetention | null> = label({
  ...common,
  key: "shoal.backup.keep",
  targets: ["volume", "swarm"],
  flag: "backup-keep",
  parser: backupRetention,
  default: null,
  level: featureLevels.storage,
  access: "admin",
  values: "counts such as `7d,4w,6m`",
  effect:
    "The [snapshots to keep](snapshots.md#retention). Without it, a volume keeps all, and the swarm `24h,7d,4w,6m`.",
});

export const backupMode: LabelDefinition<"pause" | "stop" | "live"> = label({
  ...common,
  key: "shoal.backup.mode",
  parser: parse.oneOf("pause", "stop", "live"),
  default: "pause",
  level: featureLevels.storage,
  access: "admin",
  values: "`pause`, `stop`, `live`",
  effect: "How a backup is made [consistent](snapshots.md#consistency).",
});

export const backupSchedule: LabelDefinition<string> = label({
  ...common,
  key: "shoal.backup.schedule",
  targets: ["volume", "swarm"],
  flag: "backup-schedule",
  parser: parse.textOrOff,
  default: "30 2 * * *",
  level: featureLevels.storage,
  access: "admin",
  values: "a cron expression, or `off`",
  effect: "When the backups are made. For the swarm, the default is every hour.",
});

export const backupTimeZone: LabelDefinition<string> = label({
  ...common,
  key: "shoal.backup.schedule.timezone",
  targets: ["volume", "swarm"],
  parser: parse.text,
  default: "UTC",
  level: featureLevels.teams,
  access: "admin",
  values: "a time zone, such as `Europe/Berlin`",
  effect: "The time zone of the backup schedule.",
});
