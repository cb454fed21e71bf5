/** The flags of `shoal swarm update` that schedule the swarm's backups. Each sets a label of the swarm. */
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import type { Labels } from "../../../model/stored.ts";
import { defaultKeep, defaultSchedule } from "../model/limits.ts";

export const backupSettingFlags: readonly FlagSpec[] = [
  {
    name: "backup",
    kind: "string",
    shown: "secret",
    help: 'Back up the swarm\'s state and images to the restic repository that this secret describes ("" for none)',
  },
  {
    name: "backup-keep",
    kind: "string",
    shown: "counts",
    help: "Backups of the swarm to keep",
    default: defaultKeep,
  },
  {
    name: "backup-schedule",
    kind: "string",
    shown: "cron",
    help: 'When the swarm is backed up, in UTC, or "off"',
    default: defaultSchedule,
  },
];

/** An empty value restores the default. Without a secret, the other settings go too. */
export function withBackupSettings(labels: Labels, flags: Flags): Labels {
  const isOff = flags.text("backup") === "";
  const result = Object.fromEntries(
    Object.entries(labels).filter(([key]) => !(isOff && key.startsWith("shoal.backup"))),
  );
  for (const { name } of backupSettingFlags) {
    const [key, text] = [`shoal.${name.replace("-", ".")}`, flags.text(name)];
    if (text === "") delete result[key];
    else if (text !== null) result[key] = text;
  }
  return result;
}
